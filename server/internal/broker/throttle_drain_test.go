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
			var sent int64
			for now := time.Duration(0); now < time.Second; now += 50 * time.Microsecond {
				sent += buffer
				now += d.pause(buffer, published*int64(now)/int64(time.Second)/piece*piece, now, rate)
			}
			if share := float64(sent-published) / rate; share < 0.9 || share > 1.1 {
				t.Errorf("%d bytes published, %d at once: the backlog shrank by %.2f of the rate", published, piece, share)
			}
		}
	}
}
