package frontend

import "testing"

func TestOnlyClientsThatWaitForTCPAcksGetQuickOnes(t *testing.T) {
	const rounds = 10_000
	for name, client := range map[string]struct {
		nagle, getsNothing   bool
		idle                 int64 // ms between rounds
		pausesEvery          int   // rounds
		mostDelays, mostAcks int
	}{
		"Nagle":            {nagle: true, mostDelays: 3, mostAcks: 2 * rounds},
		"Nagle, idle":      {nagle: true, idle: 5000, mostDelays: 3, mostAcks: 2 * rounds},
		"busy":             {},
		"busy with pauses": {pausesEvery: rounds / 4, mostAcks: 4 * 256},
		"slow consumer":    {idle: 50},
		"slow publisher":   {idle: 50, getsNothing: true},
	} {
		var (
			c            Conn
			w            NagleWatch
			now          int64
			delays, acks int
		)
		read := func() (acked bool) {
			if acked = w.NeedsAck(&c, now); acked {
				acks++
			}
			return acked
		}
		for round := range rounds { // a delivery, its settlement, and new credit
			if now += client.idle; !client.getsNothing {
				c.facts.Writes.Add(1)
			}
			if !read() && client.nagle {
				now, delays = now+40, delays+1
			}
			if client.pausesEvery > 0 && round%client.pausesEvery == 0 {
				now += 40
			}
			read()
		}
		if delays > client.mostDelays || acks > client.mostAcks {
			t.Errorf("%s: %d delays and %d quick acks, want at most %d and %d", name, delays, acks, client.mostDelays, client.mostAcks)
		}
	}
}
