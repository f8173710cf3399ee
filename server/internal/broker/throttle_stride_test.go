package broker

import (
	"testing"
	"time"
)

// publishing plays a publisher that sends at an interval, and after each batch waits for its confirms; with a batch of 0 never. It
// returns how many syncs its messages took, and for how many of its waits the sync was put off.
func publishing(messages, batch int, interval time.Duration) (syncs, delayed int) {
	const syncTime, limit = 250 * time.Microsecond, 5 * time.Millisecond
	var s stride
	now, begins, confirmed := time.Second, time.Duration(0), time.Duration(1) // of the last sync
	for i := 1; i <= messages; i++ {
		answered := confirmed
		if now < confirmed {
			answered = 0
		}
		patience := s.step(now, answered, limit)
		if begins < now {
			syncs++
			begins = max(now+patience, confirmed)
			confirmed = begins + syncTime
		}
		if batch > 0 && i%batch == 0 {
			if now = confirmed; patience > 0 {
				delayed++
			}
		}
		now += interval
	}
	return syncs, delayed
}

func TestSteadyPublishersShareSyncs(t *testing.T) {
	t.Parallel()
	if syncs, _ := publishing(100_000, 0, 200*time.Microsecond); syncs > 21_000 {
		t.Errorf("%d syncs for 100,000 messages", syncs)
	}
}

func TestPublishersThatWaitAreNotKeptWaiting(t *testing.T) {
	t.Parallel()
	const messages = 1_000_000
	for _, batch := range []int{1, 10, 100} {
		for _, interval := range []time.Duration{2, 20, 60, 200, 1000} {
			allowed := 0
			if batch > 1 && interval == 200 { // as slow as the disk: only a trial tells, ever more rarely
				allowed = 40
			}
			if _, delayed := publishing(messages, batch, interval*time.Microsecond); delayed > allowed {
				t.Errorf("batches of %d, a message each %d µs: %d waits were made longer", batch, interval, delayed)
			}
		}
	}
}
