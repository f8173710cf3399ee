package broker

import (
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
)

// The broker's time never goes back, so it stays ahead after a wrong clock is corrected. Durations do not mind, but a time of day from a
// client would seem to have come too soon. So the broker adds the difference to it on arrival. A broker whose time is behind converts
// nothing: it steps forward sooner or later, and a converted time would then be early.
//
// Due times that are already in the log are checked when they come: see [queue.DeliveryTimes]. Setting the broker's time back was rejected,
// because searches and retention rely on the order of the times in the log.

const (
	// leastAhead is the smallest difference that counts. Anything less may come from reading the clocks.
	leastAhead = 100 * time.Millisecond
	// unsetClock is the difference beyond which the machine has probably lost its time of day, so nothing is converted.
	unsetClock = 10 * 365 * 24 * time.Hour
	// A cluster loses a difference within catchUpFactor times its size, after a pause of less than catchUpPause.
	catchUpFactor = 4
	catchUpPause  = time.Minute
)

// TimeOfDay is the part of a broker that compares its time with the time of day, and converts between them. Times are in ms since 1970.
type TimeOfDay struct{ of *Broker }

// TimeOfDay returns that part.
func (b *Broker) TimeOfDay() TimeOfDay { return TimeOfDay{b} }

// SetAhead notes how far the broker's time is ahead of the clocks of its cluster's majority. From then on the machine's own clock does not
// count. The caller must repeat it regularly, and must slow the broker's time down until the difference is gone.
func (d TimeOfDay) SetAhead(by time.Duration) {
	d.of.clock.time.byMajority.Store(new(by.Milliseconds()))
}

// Ahead returns how far the broker's time is ahead of the time of day, or 0.
func (d TimeOfDay) Ahead() time.Duration {
	t, ms := d.of.clock.time, int64(0)
	if known := t.byMajority.Load(); known != nil {
		ms = *known
	} else {
		ms = t.now() - t.clock.Wall().UnixMilli() // in this order, a pause adds nothing
	}
	if ms < leastAhead.Milliseconds() {
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}

// conversion returns the ms between a time of day and the broker's time for the same moment.
func (d TimeOfDay) conversion() int64 {
	if ahead := d.Ahead(); ahead < unsetClock {
		return ahead.Milliseconds()
	}
	return 0
}

// At converts a broker's time to a time of day.
func (d TimeOfDay) At(ms int64) int64 { return ms - d.conversion() }

// Now returns the time of day. In a cluster it is that of the majority.
func (d TimeOfDay) Now() int64 { return d.At(d.of.Now()) }

// toBrokerTime returns a broker's time that comes no sooner than a time of day. In a cluster it may come later, by up to the difference.
func (d TimeOfDay) toBrokerTime(ms int64) int64 {
	ahead := d.conversion()
	if d.of.clock.time.byMajority.Load() != nil && ms > d.Now()+catchUpFactor*ahead+catchUpPause.Milliseconds() {
		return ms // the difference is gone by then
	}
	return ms + ahead
}

// MayBeEarly implements [queue.DeliveryTimes].
func (d TimeOfDay) MayBeEarly() bool { return d.conversion() > 0 }

// TimeLeft implements [queue.DeliveryTimes].
func (d TimeOfDay) TimeLeft(lsn segment.LSN, endedAt int64) (ms int64) {
	view := d.of.NewView()
	defer view.Release()
	_ = view.Read(lsn, func(record segment.Record) error { // the delivery reports a record that cannot be read
		m, err := message.Stored(record)
		if err == nil && endedAt >= m.Due { // an earlier end is a release
			ms = m.UntilDeliveryTime(d.Now())
		}
		return err
	})
	return ms
}
