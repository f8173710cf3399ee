package state

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// StatedHorizon is what a topology snapshot says of a queue. It counts once something else follows: what has moved since the
// topology snapshot was made stands right behind it, and a crash may have come between the two.
type StatedHorizon struct {
	queue *queue.Queue
	at    segment.LSN
}

// TakeOver makes stated horizons count, and empties the list.
func TakeOver(stated []StatedHorizon) []StatedHorizon {
	for _, h := range stated {
		h.queue.ReplayHorizon(h.at)
	}
	return stated[:0]
}

// RestatedHorizons appends the horizons of a record of a topology snapshot that is not at the log's beginning.
func (s *State) RestatedHorizons(dst []StatedHorizon, r segment.Record) ([]StatedHorizon, error) {
	err := EachChange(r.Payload(), func(entry []byte) error {
		t, op, err := DecodeRecord(entry)
		if err != nil || operation(op) != DeclareQueue {
			return err
		}
		c, err := DecodeChange(t)
		if err != nil || c.horizon == 0 {
			return err
		}
		if h := s.host(c.VHost); h != nil && h.Queues.ByID[c.Queue.ID] != nil {
			dst = append(dst, StatedHorizon{h.Queues.ByID[c.Queue.ID], c.horizon})
		}
		return nil
	})
	return dst, err
}
