// Load for the key-value server over hashicorp/raft. All connections go to the leader: its followers do not forward.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"lg/bench"
	"lg/frame"
)

var errLost = errors.New("connection lost")

type answer struct {
	kind byte
	rest []byte
}

// client has one connection, and knows which answer is whose.
type client struct {
	link    *frame.Link
	mu      sync.Mutex
	number  uint64
	waiting map[uint64]chan answer // nil once the connection has ended
}

func dial(address string) (*client, error) {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return nil, err
	}
	c := &client{link: frame.NewLink(conn), waiting: map[uint64]chan answer{}}
	go func() {
		c.link.Receive(c.hear)
		c.mu.Lock()
		waiting := c.waiting
		c.waiting = nil
		c.mu.Unlock()
		for _, ch := range waiting {
			close(ch)
		}
	}()
	return c, nil
}

func (c *client) hear(number uint64, kind byte, rest []byte) {
	c.mu.Lock()
	ch := c.waiting[number]
	delete(c.waiting, number)
	c.mu.Unlock()
	if ch != nil {
		ch <- answer{kind, rest}
	}
}

func (c *client) ask(ctx context.Context, kind byte, parts ...[]byte) error {
	ch := make(chan answer, 1)
	c.mu.Lock()
	if c.waiting == nil {
		c.mu.Unlock()
		return errLost
	}
	c.number++
	number := c.number
	c.waiting[number] = ch
	c.mu.Unlock()
	c.link.Send(number, kind, parts...)
	select {
	case a, ok := <-ch:
		switch {
		case !ok:
			return errLost
		case a.kind == frame.Done:
			return nil
		case a.kind == frame.Absent:
			return errors.New("key not found")
		}
		return errors.New(string(a.rest))
	case <-ctx.Done():
		c.mu.Lock()
		if c.waiting != nil {
			delete(c.waiting, number)
		}
		c.mu.Unlock()
		return ctx.Err()
	}
}

type adapter struct {
	endpoints  []string
	conns      int
	mu         sync.Mutex
	clients    []*client
	generation int
}

func (a *adapter) Open(endpoints []string, conns int) error {
	a.endpoints, a.conns = endpoints, conns
	return a.follow(a.generation)
}

func (a *adapter) Leader(endpoints []string) (int, error) {
	for begun := time.Now(); time.Since(begun) < 15*time.Second; time.Sleep(10 * time.Millisecond) {
		for at, endpoint := range endpoints {
			c, err := dial(endpoint)
			if err != nil {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
			err = c.ask(ctx, frame.Leader)
			cancel()
			c.link.Close()
			if err == nil {
				return at, nil
			}
		}
	}
	return 0, errors.New("none")
}

// follow connects to the leader, unless somebody else has since this generation.
func (a *adapter) follow(generation int) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.generation != generation {
		return nil
	}
	at, err := a.Leader(a.endpoints)
	if err != nil {
		return err
	}
	clients := make([]*client, a.conns)
	for i := range clients {
		if clients[i], err = dial(a.endpoints[at]); err != nil {
			return err
		}
	}
	a.Close()
	a.clients = clients
	a.generation++
	return nil
}

func (a *adapter) ask(ctx context.Context, w int, kind byte, parts ...[]byte) error {
	a.mu.Lock()
	c, generation := a.clients[w%len(a.clients)], a.generation
	a.mu.Unlock()
	err := c.ask(ctx, kind, parts...)
	// A timeout is the only sign of a frozen leader.
	if err != nil {
		a.follow(generation)
	}
	return err
}

func (a *adapter) Put(ctx context.Context, w int, key string, val []byte) error {
	var length [2]byte
	binary.BigEndian.PutUint16(length[:], uint16(len(key)))
	return a.ask(ctx, w, frame.Put, length[:], []byte(key), val)
}

func (a *adapter) Get(ctx context.Context, w int, key string) error {
	return a.ask(ctx, w, frame.Get, []byte(key))
}

func (a *adapter) BatchMax() int { return 100 }

func (a *adapter) LoadBatch(ctx context.Context, w int, keys []string, vals [][]byte) error {
	errs := make(chan error, len(keys))
	for i := range keys {
		go func(i int) { errs <- a.Put(ctx, w, keys[i], vals[i]) }(i)
	}
	var first error
	for range keys {
		if err := <-errs; err != nil {
			first = err
		}
	}
	return first
}

var errNone = errors.New("the server has no ranges and no watches")

func (a *adapter) Scan(context.Context, int, int, int) (int, error) { return 0, errNone }
func (a *adapter) ScanKey(dir, i, n int) string                     { return "" }
func (a *adapter) Watch(context.Context, int, string, func(), func([]byte)) error {
	return errNone
}

func (a *adapter) Close() {
	for _, c := range a.clients {
		c.link.Close()
	}
}

func main() { bench.Main(&adapter{}) }
