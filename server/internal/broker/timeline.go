package broker

import (
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/timeline"
)

// Timeline returns the recorder of depths and rates.
func (b *Broker) Timeline() *timeline.Recorder { return b.store.Timeline }

// publishesOf implements timeline.Config.Publishes.
func publishesOf(h *state.Host) timeline.Events {
	p := h.Leader().(*VHost).Published()
	return timeline.Events{
		timeline.Published: int64(p.Messages), timeline.Confirmed: int64(p.Confirmed),
		timeline.Returned: int64(p.Returned), timeline.Dropped: int64(p.Dropped),
	}
}
