package wal

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// queueSieve keeps the messages of one queue.
type queueSieve struct {
	queue  segment.QueueID
	tested atomic.Int64
}

func (*queueSieve) TestBytes(segment.Record) Verdict { return Verdict{} }
func (*queueSieve) SamplesBlocks() bool              { return true }

func (s *queueSieve) Test(r segment.Record, queues []segment.QueueID) Verdict {
	s.tested.Add(1)
	return s.TestBlock(r, 0, queues)
}

func (s *queueSieve) TestBlock(_ segment.Record, _ segment.LSN, queues []segment.QueueID) Verdict {
	return Verdict{Tested: true, Drop: !slices.Contains(queues, s.queue)}
}

func TestSiftSkipsTheBlocksOfOtherQueues(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: 2 << 20})
	for len(l.Segments()) < 2 {
		var b segment.Batch
		for queue := range segment.QueueID(10) {
			addPublish(&b, strings.Repeat("x", 1000), 1+queue)
		}
		must(t, l.Append(&b, nil))
	}
	compactFiles(t, l, 0, 0, every(1))
	c, sieve, all := openReader(t, l.cfg.Dir).Cursor(1), &queueSieve{queue: 3}, int(l.Last())
	defer c.Close()
	c.Sift(l.Last(), sieve, sieve)
	found, others := 0, 0
	for c.Next() {
		others += c.Dropped().Records
		if v := c.Verdict(); v.Tested && !v.Drop {
			found++
		} else {
			others++
		}
	}
	if others += c.Dropped().Records; found != all/10 || found+others != all || int(sieve.tested.Load()) > all/4 {
		t.Errorf("of %d records, %d were found, %d dropped and %d tested", all, found, others, sieve.tested.Load())
	}
}

func TestSiftBesideAWriterThatReusesFiles(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: minSegmentSize})
	r, sieve := openReader(t, l.cfg.Dir), &queueSieve{queue: 1}
	ctx, stop := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	defer reading.Wait()
	defer stop()
	reading.Go(func() {
		for ctx.Err() == nil && !t.Failed() && r.Refresh() == nil {
			c := r.Cursor(1)
			c.Sift(math.MaxUint64, sieve, sieve)
			for last := segment.LSN(0); c.Next(); last = c.LSN() {
				if err := checkNumbered(c.Record()); err != nil || c.LSN() <= last {
					t.Errorf("record %d after %d: %v", c.LSN(), last, err)
				}
			}
			c.Close()
			if c.Err() != nil || c.Skipped() > 0 {
				t.Errorf("%v; faults: %v", c.Err(), r.Faults())
			}
		}
	})
	churn(t, l, 100)
}
