package forward

import (
	"errors"
	"time"
)

// longWait is how long a message must have been held for the wait to be the likely cause when the source is lost. RabbitMQ closes a
// connection that is not read for 30 seconds, and a channel at its consumer timeout.
const longWait = 20 * time.Second

var errWiden = errors.New("source: reconnecting to restore the prefetch count after a slow period")

// Prefetch returns the prefetch count that an [OpenSource] should ask for: wanted, or 1.
//
// A destination may be so slow that the source gives up on the link again and again. Each time would cost all prefetched messages a
// delivery, until the last of them reach their limit. So after the first time, those messages are taken one by one. [Run] then returns
// an error, and the next attempt gets the full count again.
func (m *Meter) Prefetch(wanted int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.narrowed = m.returned > 0; m.narrowed {
		return 1
	}
	return wanted
}

// endOfSourceLocked sets after how many messages a source that was just opened is closed, if there is such a number.
func (p *pump) endOfSourceLocked() {
	m := p.meter
	m.mu.Lock()
	status, returned, narrowed := m.status, m.returned, m.narrowed
	m.mu.Unlock()
	switch {
	case status.Limited && (!narrowed || status.Remaining <= returned):
		p.endLocked(uint64(max(status.Remaining, 0)), ErrDone)
	case narrowed:
		p.endLocked(uint64(returned), errWiden)
	}
}

// noteReturnedLocked tells the meter how many messages a lost source takes back, if they have waited long.
func (p *pump) noteReturnedLocked() {
	if p.volatile() || p.mu.held.waited() < longWait {
		return
	}
	p.meter.update(func(*Status) {
		if !p.meter.narrowed {
			p.meter.returned = int64(p.options.Prefetch) // more may have been delivered than were read
		}
	})
}
