package broker

import (
	"bytes"
	"cmp"
	"maps"
	"regexp"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Unroutable counts the unroutable messages that had the same exchange and routing key.
type Unroutable struct {
	Exchange, Key string
	Messages      uint64
	Last          int64 // when, in ms

	after segment.LSN // if the log has the last of them, it follows this record closely
}

// unroutableKept is how many keys are remembered.
const unroutableKept = 32

// unroutables remembers the keys of recent unroutable messages. Its lock is a leaf.
type unroutables struct {
	sync.Mutex
	byKeys map[string]*Unroutable
}

func (u *unroutables) note(keys amqp.Keys, messages uint64, now int64, after segment.LSN) {
	u.Lock()
	defer u.Unlock()
	if one := u.byKeys[string(keys)]; one != nil {
		one.Messages += messages
		one.Last, one.after = now, after
		return
	}
	if u.byKeys == nil {
		u.byKeys = make(map[string]*Unroutable)
	}
	if len(u.byKeys) >= unroutableKept {
		oldest, at := "", int64(0)
		for keys, one := range u.byKeys {
			if at == 0 || one.Last < at {
				oldest, at = keys, one.Last
			}
		}
		delete(u.byKeys, oldest)
	}
	exchange, key := keys.Split()
	u.byKeys[string(keys)] = &Unroutable{string(exchange), string(key), messages, now, after}
}

// forget drops the keys that match.
func (u *unroutables) forget(matches func(*Unroutable) bool) {
	u.Lock()
	defer u.Unlock()
	maps.DeleteFunc(u.byKeys, func(_ string, one *Unroutable) bool { return matches(one) })
}

// forgetErasedKeys keeps only the keys whose last message can still be read. An erasure cannot select a message that the log lacks, so
// the keys of those go too.
func (vh *VHost) forgetErasedKeys() {
	for _, u := range vh.Unroutable() {
		if !vh.hasMessageOf(&u) {
			vh.unroutables.forget(func(one *Unroutable) bool { return one.Exchange == u.Exchange && one.Key == u.Key })
		}
	}
}

func (vh *VHost) hasMessageOf(u *Unroutable) (found bool) {
	const reach = 4096 // records
	keys, cursor := amqp.MakeKeys(u.Exchange, u.Key), vh.broker.log.Cursor(u.after+1)
	defer cursor.Close()
	for !found && cursor.Next() && cursor.LSN() <= u.after+reach {
		_ = cursor.Use(func(r segment.Record) error { // an unreadable record is not found
			p, err := r.Publish()
			found = err == nil && r.VHost() == vh.ID && bytes.Equal(p.Keys, keys)
			return nil
		})
	}
	return found
}

// noteUnroutable adds a message to [VHost.Unroutable], unless it needs no queue.
func noteUnroutable(h *state.Host, p *message.Message) {
	if vh, ok := h.Leader().(*VHost); ok && !needsNoQueue(p) {
		vh.unroutables.note(p.Keys, 1, p.Time, vh.broker.log.Last())
	}
}

// Unroutable returns the keys of recent unroutable messages, newest first.
func (vh *VHost) Unroutable() []Unroutable {
	vh.unroutables.Lock()
	defer vh.unroutables.Unlock()
	all := make([]Unroutable, 0, len(vh.unroutables.byKeys))
	for _, one := range vh.unroutables.byKeys {
		all = append(all, *one)
	}
	slices.SortFunc(all, func(a, b Unroutable) int { return cmp.Compare(b.Last, a.Last) })
	return all
}

// CountRescue returns a function to call with each message that a rescue finds a queue for, and one to call if the rescue succeeds. The second
// subtracts those messages from [VHost.Unroutable] and from the dropped dead letters. A key stays while it has messages that the log did not keep.
func (vh *VHost) CountRescue() (found func(keys amqp.Keys, letter bool), done func()) {
	counts := make(map[string]uint64)
	for _, u := range vh.Unroutable() {
		counts[string(amqp.MakeKeys(u.Exchange, u.Key))] = 0
	}
	letters := make(map[string]int)
	for _, d := range vh.Dropped.Recent(vh.broker.Now()) {
		letters[d.Exchange] = 0
	}
	found = func(keys amqp.Keys, letter bool) {
		if _, listed := letters[string(keys.Exchange())]; listed && letter {
			letters[string(keys.Exchange())]++
		}
		if _, listed := counts[string(keys)]; listed {
			counts[string(keys)]++
		}
	}
	return found, func() {
		vh.unroutables.subtract(counts)
		for exchange, messages := range letters {
			vh.Dropped.Rescued(exchange, messages)
		}
	}
}

func (u *unroutables) subtract(counts map[string]uint64) {
	u.Lock()
	defer u.Unlock()
	for keys, one := range u.byKeys {
		if one.Messages -= min(one.Messages, counts[keys]); one.Messages == 0 {
			delete(u.byKeys, keys)
		}
	}
}

// needsNoQueue reports whether it is normal for a message to be unroutable, as for an event that has no subscriber. Such messages are
// counted and logged, but are left out of the sample of unroutable keys. An exchange without bindings does not qualify, because a binding
// may have been forgotten.
func needsNoQueue(p *message.Message) bool {
	exchange, key := p.Keys.Split()
	switch {
	case p.Broadcast, p.StateKey != "": // the latter is retained for later subscribers
		return true
	case len(exchange) == 0:
		return isLateReply(&p.Header, key)
	}
	return bytes.Contains(exchange, []byte("celeryev")) || bytes.HasSuffix(exchange, []byte(".pidbox")) || string(exchange) == "springCloudBus"
}

// isLateReply reports whether a message is a transient answer for the temporary queue of a caller. The broker names such a queue, or the
// caller does with a UUID.
func isLateReply(h *amqp.Header, queue []byte) bool {
	return h.DeliveryMode != amqp.Persistent && h.Has(amqp.PropertyCorrelationID) && len(h.ReplyTo()) == 0 && temporaryName.Match(queue)
}

var temporaryName = regexp.MustCompile(`^(amq\.|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$)`)
