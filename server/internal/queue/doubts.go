package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// doubts is the part of a queue that remembers deliveries whose outcome it does not know.
type doubts struct {
	upTo    segment.LSN    // the newest message that may have been delivered before a restart, or to a lost or timed-out consumer
	excused *[]segment.LSN // messages that were excused one failed delivery; a pointer, because few queues have any
}

// covers reports whether a consumer may have processed a message without the queue's knowledge.
func (d *doubts) covers(lsn segment.LSN) bool { return lsn <= d.upTo }

func (d *doubts) reset(upTo segment.LSN) { d.upTo = upTo }

func (d *doubts) extendTo(lsn segment.LSN) { d.upTo = max(d.upTo, lsn) }

func (d *doubts) limitTo(lsn segment.LSN) { d.upTo = min(d.upTo, lsn) }

// maxExcused is how many excused messages a queue remembers. They are first in line, so they soon leave or come up again.
const maxExcused = 256

// excuse reports whether a message gets the benefit of the doubt. Each gets it only once, or busy workers could pass a poison message
// around for ever.
func (d *doubts) excuse(lsn segment.LSN) bool {
	if d.excused == nil {
		d.excused = new([]segment.LSN)
	}
	excused := *d.excused
	if slices.Contains(excused, lsn) {
		return false
	}
	if len(excused) == maxExcused {
		excused = slices.Delete(excused, 0, 1)
	}
	*d.excused = append(excused, lsn)
	return true
}
