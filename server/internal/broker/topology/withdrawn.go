package topology

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Permissions are checked when a binding is made, and not for each message. So a binding is removed once it brings its maker messages that
// the maker may no longer read: see [access.State.Leaks]. That is checked after each change of access, for each new binding, which may come
// from an undo or race with such a change, and at a start, because a crash may follow the change at once.

// maker returns the maker of the caller's bindings to a destination. Those of MQTT need none, because each delivery is checked. No lock
// may be held.
func (c *Caller) maker(destination string) string {
	if c.Host.Control().IsTopicQueue(destination) || !c.Host.of.cfg.State.HasDefaultsLevel() {
		return ""
	}
	return c.Permits.Maker()
}

// UnbindWithdrawn removes the leaking bindings of all virtual hosts. before is the state before a change of access, or nil at a start.
func (r *Registry) UnbindWithdrawn(before *access.State) (err error) {
	for _, host := range r.cfg.State.Hosts() {
		err = errors.Join(err, r.In(host).unbindWithdrawn(before))
	}
	return err
}

func (h *Host) unbindWithdrawn(before *access.State) error {
	now := h.of.Access()
	suspects := h.suspects(before, now)
	if len(suspects) == 0 {
		return nil
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	return h.unbindLeakingLocked(h.leakingLocked(suspects, before, now))
}

// PredictUnbinding returns the bindings that a change of access would remove.
func (h *Host) PredictUnbinding(before, after *access.State) []router.Binding {
	suspects := h.suspects(before, after)
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.leakingLocked(suspects, before, after)
}

func (h *Host) leakingLocked(suspects []router.Binding, before, now *access.State) []router.Binding {
	return slices.DeleteFunc(suspects, func(b router.Binding) bool {
		maker := h.MakerLocked(&b)
		if !h.Topology.Router.HasBinding(b) || !h.leaksLocked(now, maker, &b) {
			return true
		}
		// If the maker is only presumed, an operator may have bound the queue. Then only this change counts, and only the loss of a topic.
		return b.Maker == "" && (!before.MayEnter(maker, h.Name) || h.leaksLocked(before, maker, &b) ||
			now.Check(access.Subject{User: maker, VHost: h.Name}, access.Read, access.Exchange(b.Source)) != nil)
	})
}

// suspects returns the bindings that may leak. It reads a snapshot, so that publishers do not wait for a search of a large topology.
func (h *Host) suspects(before, now *access.State) (suspects []router.Binding) {
	var topics map[string]bool
	if before != nil {
		var narrowed bool
		if topics, narrowed = now.Narrowed(before, h.Name); !narrowed {
			return nil
		}
	}
	for b := range h.Inventory().Bindings() {
		events := b.Source == router.EventExchange
		if b.Maker == "" && before != nil && (events || topics[b.Source]) ||
			b.Maker != "" && (before == nil || events || !now.SameAccount(before, b.Maker)) && now.Leaks(b.Maker, h.Name, &b, true) {
			suspects = append(suspects, b)
		}
	}
	return suspects
}

// unbindNewLeaksLocked removes the leaking bindings that some changes have just made.
func (h *Host) unbindNewLeaksLocked(changes []*state.Change) error {
	var leaking []router.Binding
	for _, c := range changes {
		if c.Op == schema.Bind && h.leaksLocked(h.of.Access(), c.Binding.Maker, &c.Binding) {
			leaking = append(leaking, c.Binding)
		}
	}
	return h.unbindLeakingLocked(leaking)
}

func (h *Host) leaksLocked(s *access.State, maker string, b *router.Binding) bool {
	return maker != "" && s.Leaks(maker, h.Name, b, h.isTopicLocked(b.Source))
}

func (h *Host) isTopicLocked(exchange string) bool {
	x, _ := h.Topology.Router.Exchange(exchange)
	return x.Type == router.Topic
}

func (h *Host) unbindLeakingLocked(leaking []router.Binding) error {
	if len(leaking) == 0 {
		return nil
	}
	var changes []*state.Change
	for _, b := range leaking {
		h.of.cfg.Logger.Warn("binding removed, because its user may no longer read from the exchange",
			"vhost", h.Name, "user", h.MakerLocked(&b), "exchange", b.Source, "destination", b.Destination, "key", b.Key)
		changes = append(changes, &state.Change{Op: schema.Unbind, Binding: b})
	}
	_, err := h.commitMany(changes)
	return err
}
