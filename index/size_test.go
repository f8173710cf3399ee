package index

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// broadcaster pushes the same entries to many queues.
type broadcaster struct {
	store  *Store
	queues []*Queue
	last   segment.LSN
	random *rand.Rand
}

func newBroadcaster(t *testing.T, queues int) *broadcaster {
	b := &broadcaster{store: openStore(t, t.TempDir()), random: rand.New(rand.NewPCG(1, 2))}
	for id := range queues {
		b.queues = append(b.queues, b.store.NewQueue(segment.QueueID(id+1)))
	}
	return b
}

// send pushes n entries of random sizes, and writes a checkpoint.
func (b *broadcaster) send(t *testing.T, n int) {
	for range n {
		b.last++
		item := Item{LSN: b.last, Size: 100 + b.random.Uint32N(1000)}
		for _, q := range b.queues {
			q.Push(item)
		}
	}
	checkpoint(t, b.store, b.last, b.queues...)
}

func TestCheckpointWritesOnlyTheNewEntriesOfABacklog(t *testing.T) {
	t.Parallel()
	const queues, backlog, rounds = 50, chunkSlots / 2, 10
	b := newBroadcaster(t, queues)
	b.send(t, backlog)
	before := pebbleOf(b.store).Metrics().WAL.BytesIn
	for range rounds {
		b.send(t, 1)
	}
	if each := (pebbleOf(b.store).Metrics().WAL.BytesIn - before) / (queues * rounds); each > 300 {
		t.Errorf("one more entry costs %d bytes", each)
	}
	if got := lsns(load(t, b.store, 1)); len(got) != backlog+rounds || got[len(got)-1] != b.last {
		t.Errorf("%d entries are stored, want %d", len(got), backlog+rounds)
	}
}

func TestBroadcastTakesTwoBytesInEachQueue(t *testing.T) {
	t.Parallel()
	const queues, messages = 200, 2000
	b := newBroadcaster(t, queues)
	b.send(t, messages)
	db := pebbleOf(b.store)
	if err := db.Flush(); err != nil {
		t.Fatal(err)
	}
	if size := db.Metrics().Total().TablesSize; size == 0 || size > 2.1*queues*messages {
		t.Errorf("%d entries take %d bytes", queues*messages, size)
	}
}
