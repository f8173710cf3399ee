package e2e_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// bodiesAt returns a queue's contents after record at (0 for the end of the
// log), and the last record applied.
func bodiesAt(t *testing.T, dir, queue string, at uint64) (bodies []string, lsn uint64) {
	t.Helper()
	args := []string{"queue", queue, "--limit", "0", "--json"}
	if at > 0 {
		args = append(args, "--at", strconv.FormatUint(at, 10))
	}
	lines := brokertest.LogCommand(t, dir, args...)
	if len(lines) == 0 {
		t.Fatal("log queue told nothing")
	}
	for _, line := range lines[1:] {
		bodies = append(bodies, lookLine(t, line).Body)
	}
	return bodies, lookLine(t, lines[0]).LSN
}

// After a random workload, log queue --at reports the queue's contents at each
// past point, as it did when that point was current.
func TestLogQueueTellsWhatWasHeldAtAnyMoment(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	chance := rand.New(rand.NewPCG(1, 2))
	b := brokertest.Start(t, t.TempDir(), "--segment-size", "64KiB")
	c := b.Connect(t)
	q := c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	type moment struct {
		lsn  uint64
		held []string
	}
	var moments []moment
	var held []string // the model
	n := 0
	for range 12 {
		for range 1 + chance.IntN(8) {
			switch work := chance.IntN(10); {
			case work < 6:
				n++
				body := lookBody(int64(n))
				c.SendConfirmed("", q, brokertest.Persistent(body))
				held = append(held, body)
			case work < 9 && len(held) > 0:
				d := c.Fetch(q)
				if chance.IntN(3) == 0 {
					c.Must(d.Nack(false, true))
				} else {
					c.Must(d.Ack(false))
					held = held[1:]
				}
			case chance.IntN(3) == 0:
				_, err := c.QueuePurge(q, false)
				c.Must(err)
				held = nil
			}
		}
		m := moment{held: slices.Clone(held)}
		brokertest.Eventually(t, fmt.Sprintf("%d messages in the log's view of the queue", len(held)), func() bool {
			var got []string
			got, m.lsn = bodiesAt(t, b.Dir, q, 0)
			return slices.Equal(got, held)
		})
		moments = append(moments, m)
	}
	for _, m := range moments {
		if got, _ := bodiesAt(t, b.Dir, q, m.lsn); !slices.Equal(got, m.held) {
			t.Errorf("after record %d it held %.80q, want %.80q", m.lsn, got, m.held)
		}
	}
}
