package state

import (
	"slices"
	"sync"
)

// Most limits refuse a request, which tells its client and the log. A few make room by forgetting something instead. No client hears of
// that, so all of them report it here. None may forget the offset of a named consumer, or the last id of a named publisher.

// Eviction is a limit that makes the broker forget something, in an operator's words.
type Eviction struct{ Text, Advice string }

// The evictions.
var (
	EvictedTags = &Eviction{
		"the stream has offsets for too many random consumer tags, and has deleted the inactive ones that were furthest behind",
		"give consumers tags that last, or an x-stream-offset",
	}
	EvictedFromSession = &Eviction{
		"the session of an offline MQTT client is full, and misses new messages",
		"raise the limit in its policy, or delete the session",
	}
	EvictedOutcomes = &Eviction{
		"outcomes of transactions are forgotten before --transaction-outcome-time is over; a repeated decision then gets 'not found'",
		"lower --transaction-outcome-time, or spread the transactions over more virtual hosts",
	}
)

const (
	evictionShownFor = 60 * 60 * 1000 // ms; the log repeats a warning after the same time
	maxEvictions     = 100            // notices of a host
)

// EvictionNotice says that a limit has recently made the broker forget something.
type EvictionNotice struct {
	*Eviction
	Queue        string // empty for a limit of the virtual host
	at, loggedAt int64  // in ms
}

// Evictions has the notices of a virtual host. They are not stored.
type Evictions struct {
	host *Host

	mu   sync.Mutex // a leaf
	list []EvictionNotice
}

// Note reports an eviction. The caller may hold any lock.
func (e *Evictions) Note(what *Eviction, queue string) {
	cfg := &e.host.of.cfg
	if e.add(what, queue, cfg.Now()) {
		cfg.Logger.Warn(what.Text, "vhost", e.host.Name, "queue", queue, "advice", what.Advice)
	}
}

func (e *Evictions) add(what *Eviction, queue string, now int64) (mustLog bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.IndexFunc(e.list, func(n EvictionNotice) bool { return n.Eviction == what && n.Queue == queue })
	if i >= 0 && now-e.list[i].loggedAt < evictionShownFor {
		e.list[i].at = now
		return false
	}
	if i >= 0 || len(e.list) == maxEvictions {
		i = max(i, 0)
		e.list = slices.Delete(e.list, i, i+1)
	}
	e.list = append(e.list, EvictionNotice{what, queue, now, now})
	return true
}

func (e *Evictions) forget(before int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = slices.DeleteFunc(e.list, func(n EvictionNotice) bool { return n.at < before })
}

// Recent returns the notices of the last hour.
func (e *Evictions) Recent(now int64) []EvictionNotice {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(e.list), func(n EvictionNotice) bool { return now-n.at >= evictionShownFor })
}
