// YCSB's core workloads A, B, C and E, with the keys, records and checks of bench/workloads/key-value/ycsb.ts.
package bench

import (
	"context"
	"fmt"
	"math"
	"math/rand"
	"sort"
	"sync/atomic"
	"time"
)

// Ranger is an Adapter that can run YCSB. Range visits up to limit entries from a key on, or only that key if to is empty.
type Ranger interface {
	Range(ctx context.Context, w int, from, to string, limit int, visit func(key, val []byte)) error
}

const scanLengthMax = 100

// scrambledWeight is the weight of YCSB's ten billion ranks. Those beyond the records are spread evenly over them.
const scrambledWeight = 26.469

var readPercent = map[string]int{"ycsb-a": 50, "ycsb-b": 95, "ycsb-c": 100, "ycsb-e": 95}

type ycsb struct {
	store      Adapter
	keys       []string
	highest    string
	cumulative []float64
	turn       int64
	nextNumber uint32
}

func ycsbKey(number uint32, turn int64) string {
	return fmt.Sprintf("user%010d-%d", number*2654435761, turn)
}

// ycsbRecord begins with the digits of its key, so that a reader can tell whether it has got the right one.
func ycsbRecord(key string, val []byte) []byte {
	return append([]byte(key[4:14]), val[10:]...)
}

func newYcsb(store Adapter, count int) *ycsb {
	now := time.Now().UnixNano()
	y := &ycsb{store: store, turn: 1 + now%99, nextNumber: uint32(now)}
	total := 0.0
	for rank := 0; rank < count; rank++ {
		total += math.Pow(float64(rank+1), -0.99)
		y.cumulative = append(y.cumulative, total)
		y.keys = append(y.keys, ycsbKey(uint32(rank), 0))
		if y.keys[rank] > y.highest {
			y.highest = y.keys[rank]
		}
	}
	return y
}

func (y *ycsb) call(ctx context.Context, workload string, w int, r *rand.Rand, val []byte) error {
	rank := sort.SearchFloat64s(y.cumulative, r.Float64()*scrambledWeight)
	if rank == len(y.keys) {
		rank = r.Intn(len(y.keys))
	}
	key := y.keys[rank]
	scans := workload == "ycsb-e"
	if r.Intn(100) >= readPercent[workload] {
		if scans {
			key = ycsbKey(atomic.AddUint32(&y.nextNumber, 1), y.turn)
		}
		return y.store.Put(ctx, w, key, ycsbRecord(key, val))
	}
	to, limit := "", 1
	if scans {
		to, limit = "user:", 1+r.Intn(scanLengthMax)
	}
	last, found, isRight := "", 0, true
	err := y.store.(Ranger).Range(ctx, w, key, to, limit, func(k, v []byte) {
		isOrdered := string(k) > last && (found > 0 || string(k) == key)
		isRight = isRight && isOrdered && len(v) == len(val) && string(v[:10]) == string(k[4:14])
		last = string(k)
		found++
	})
	if err == nil && (!isRight || found != limit && last < y.highest) {
		return fmt.Errorf("a read has not returned the %d records from %s on", limit, key)
	}
	return err
}
