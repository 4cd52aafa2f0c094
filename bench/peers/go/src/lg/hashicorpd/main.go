// A key-value server as small as can be over hashicorp/raft: its default configuration, its log in BoltDB with every write
// synced, a map for a state. A get asks a quorum whether this is still the leader (VerifyLeader), then reads the map.
//
//	hashicorpd PLACE DIR CLIENT,CLIENT,CLIENT PEER,PEER,PEER
package main

import (
	"bufio"
	"encoding/binary"
	"encoding/gob"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb"

	"lg/frame"
)

const (
	logCacheCount = 512
	timeout       = 5 * time.Second
)

func main() {
	position, _ := strconv.Atoi(os.Args[1])
	dir, clients, peers := os.Args[2], strings.Split(os.Args[3], ","), strings.Split(os.Args[4], ",")
	state := &store{values: map[string][]byte{}}
	node, err := begin(position, dir, peers, state)
	check(err)
	listener, err := net.Listen("tcp", clients[position])
	check(err)
	for {
		conn, err := listener.Accept()
		check(err)
		go serve(frame.NewLink(conn), node, state)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func begin(position int, dir string, peers []string, state raft.FSM) (*raft.Raft, error) {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(strconv.Itoa(position))
	config.LogLevel = "ERROR"
	disk, err := raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
	if err != nil {
		return nil, err
	}
	cache, err := raft.NewLogCache(logCacheCount, disk)
	if err != nil {
		return nil, err
	}
	snapshots, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransport(peers[position], nil, 3, timeout, io.Discard)
	if err != nil {
		return nil, err
	}
	known, err := raft.HasExistingState(cache, disk, snapshots)
	if err != nil {
		return nil, err
	}
	node, err := raft.NewRaft(config, state, cache, disk, snapshots, transport)
	if err == nil && !known && position == 0 {
		var servers []raft.Server
		for at, address := range peers {
			servers = append(servers, raft.Server{ID: raft.ServerID(strconv.Itoa(at)), Address: raft.ServerAddress(address)})
		}
		err = node.BootstrapCluster(raft.Configuration{Servers: servers}).Error()
	}
	return node, err
}

func serve(link *frame.Link, node *raft.Raft, state *store) {
	link.Receive(func(number uint64, kind byte, rest []byte) {
		switch kind {
		case frame.Put:
			// Apply blocks until the leader takes the write, and the leader batches only the writes that are blocked there.
			go func() {
				answer(link, number, node.Apply(rest, timeout), func() { link.Send(number, frame.Done) })
			}()
		case frame.Get:
			verified := node.VerifyLeader()
			go answer(link, number, verified, func() {
				if value, found := state.get(rest); found {
					link.Send(number, frame.Done, value)
				} else {
					link.Send(number, frame.Absent)
				}
			})
		case frame.Leader:
			if node.State() == raft.Leader {
				link.Send(number, frame.Done)
			} else {
				link.Send(number, frame.Refused)
			}
		}
	})
}

func answer(link *frame.Link, number uint64, future raft.Future, done func()) {
	if err := future.Error(); err != nil {
		link.Send(number, frame.Refused, []byte(err.Error()))
	} else {
		done()
	}
}

// store is the replicated state.
type store struct {
	mu     sync.RWMutex
	values map[string][]byte
}

func (s *store) get(key []byte) ([]byte, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	value, found := s.values[string(key)]
	return value, found
}

func (s *store) Apply(entry *raft.Log) interface{} {
	end := 2 + int(binary.BigEndian.Uint16(entry.Data))
	s.mu.Lock()
	s.values[string(entry.Data[2:end])] = entry.Data[end:]
	s.mu.Unlock()
	return nil
}

func (s *store) Snapshot() (raft.FSMSnapshot, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	copied := make(snapshot, len(s.values))
	for key, value := range s.values {
		copied[key] = value
	}
	return copied, nil
}

func (s *store) Restore(from io.ReadCloser) error {
	defer from.Close()
	values := map[string][]byte{}
	if err := gob.NewDecoder(bufio.NewReader(from)).Decode(&values); err != nil {
		return err
	}
	s.mu.Lock()
	s.values = values
	s.mu.Unlock()
	return nil
}

type snapshot map[string][]byte

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := gob.NewEncoder(sink).Encode(map[string][]byte(s)); err != nil {
		sink.Cancel()
		return err
	}
	return sink.Close()
}

func (s snapshot) Release() {}
