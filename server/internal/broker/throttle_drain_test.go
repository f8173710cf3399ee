package broker

import (
	"testing"
	"time"
)

func TestABacklogOnDiskShrinksAtTheRateWhateverIsPublished(t *testing.T) {
	t.Parallel()
	const rate, buffer = 64 << 20, 128 << 10
	for _, published := range []int64{0, rate / 10, rate, 4 * rate} {
		for _, piece := range []int64{1 << 10, 1 << 20} { // what the log grows by at once
			var d drain
			var shared drainRate
			var sent int64
			for now := time.Duration(0); now < time.Second; now += 50 * time.Microsecond {
				sent += buffer
				now += shared.pause(d.excess(buffer, published*int64(now)/int64(time.Second)/piece*piece, now), now, rate)
			}
			if share := float64(sent-published) / rate; share < 0.9 || share > 1.1 {
				t.Errorf("%d bytes published, %d at once: the backlog shrank by %.2f of the rate", published, piece, share)
			}
		}
	}
}

func TestManyDrainsShareTheRate(t *testing.T) {
	t.Parallel()
	const rate, buffer, writers, writtenBefore, length = 64 << 20, 128 << 10, 100, 1 << 30, 5
	var (
		shared drainRate
		drains [writers]drain
		awake  [writers]time.Duration
		sent   [writers]int64
	)
	for now := time.Duration(0); now < length*time.Second; now += 100 * time.Microsecond {
		for i := range writers {
			if now >= awake[i] {
				sent[i] += buffer
				awake[i] = now + shared.pause(drains[i].excess(buffer, writtenBefore, now), now, rate)
			}
		}
	}
	for i, bytes := range sent {
		if share := float64(bytes) / (length * rate / writers); share < 0.9 || share > 1.1 {
			t.Errorf("writer %d got %.2f of its share", i, share)
		}
	}
}
