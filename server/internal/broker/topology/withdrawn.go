package topology

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Permissions are checked when a binding is made, and not for each message. So a binding is suspended once it brings its maker messages that
// the maker may no longer read: see [access.State.Leaks]. It is resumed once the maker may read its source again. Either step is a record
// that binds again, so followers, restarts and the log tools agree on what each message could match.
//
// Bindings are reviewed after each change of access; when they are made, because they may come from an undo or race with such a change; and
// at a start, because a crash may follow the change at once.

// maker returns the maker of the caller's bindings to a destination. Those of MQTT need none, because each delivery is checked.
func (c *Caller) maker(destination string) string {
	if c.Host.Control().IsTopicQueue(destination) {
		return ""
	}
	return c.Permits.Maker()
}

// ReviewBindings suspends and resumes the bindings of all virtual hosts. before is the state before a change of access, or nil at a start.
func (r *Registry) ReviewBindings(before *access.State) (err error) {
	for _, host := range r.cfg.State.Hosts() {
		err = errors.Join(err, r.In(host).reviewBindings(before))
	}
	return err
}

func (h *Host) reviewBindings(before *access.State) error {
	now := h.of.Access()
	suspects := h.suspects(before, now)
	if len(suspects) == 0 {
		return nil
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	var toggled []router.Binding
	var deleted []*state.Change
	for _, b := range h.outdatedLocked(suspects, before, now) {
		if h.MustDelete(&b) {
			h.of.cfg.Logger.Warn("binding deleted, because its user may no longer read from the exchange, and not all nodes can suspend it yet",
				h.aboutLocked(&b)...)
			deleted = append(deleted, &state.Change{Op: schema.Unbind, Binding: b})
		} else {
			toggled = append(toggled, b)
		}
	}
	if err := h.toggleLocked(toggled); err != nil || len(deleted) == 0 {
		return err
	}
	_, err := h.commitMany(deleted)
	return err
}

// MustDelete reports whether a binding that leaks is deleted instead of suspended. An older member of a cluster ignores a suspension. As the
// next leader it finds the leak again, but only if the binding names its maker.
func (h *Host) MustDelete(b *router.Binding) bool {
	return b.Maker == "" && !b.Suspended && h.of.cfg.Cluster != nil && h.of.cfg.Cluster.Level() < group.LevelSuspension
}

// aboutLocked describes a binding for the logger.
func (h *Host) aboutLocked(b *router.Binding) []any {
	return []any{"vhost", h.Name, "user", h.MakerLocked(b), "exchange", b.Source, "destination", b.Destination, "key", b.Key}
}

// PredictSuspensions returns the bindings that a change of access would suspend, or delete: see [Host.MustDelete].
func (h *Host) PredictSuspensions(before, after *access.State) []router.Binding {
	suspects := slices.DeleteFunc(h.suspects(before, after), func(b router.Binding) bool { return b.Suspended })
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.outdatedLocked(suspects, before, after)
}

// suspects returns the bindings that may have to be suspended or resumed. It reads a snapshot, so that publishers do not wait for a search
// of a large topology.
func (h *Host) suspects(before, now *access.State) (suspects []router.Binding) {
	var topics map[string]bool
	if before != nil {
		var affected bool
		if topics, affected = now.AffectsBindings(before, h.Name); !affected {
			return nil
		}
	}
	for b := range h.Inventory().Bindings() {
		events := b.Source == router.EventExchange
		if b.Suspended || b.Maker == "" && before != nil && (events || topics[b.Source]) ||
			b.Maker != "" && (before == nil || events || !now.SameAccount(before, b.Maker)) && now.Leaks(b.Maker, h.Name, &b, true) {
			suspects = append(suspects, b)
		}
	}
	return suspects
}

// outdatedLocked returns the suspects that are to be suspended or resumed. before may be nil.
func (h *Host) outdatedLocked(suspects []router.Binding, before, now *access.State) []router.Binding {
	return slices.DeleteFunc(suspects, func(b router.Binding) bool {
		maker := h.MakerLocked(&b)
		if maker == "" || !h.Topology.Router.HasBinding(b) || h.Topology.Router.IsSuspended(b) != b.Suspended {
			return true
		}
		source, _ := h.Topology.Router.Exchange(b.Source)
		isTopic := source.Type == router.Topic
		if b.Suspended {
			return !now.MayReadSource(maker, h.Name, &b, isTopic)
		}
		// If the maker is only presumed, an operator may have bound the queue. Then only this change counts, and only the loss of a topic.
		if b.Maker == "" && (before == nil || !before.MayEnter(maker, h.Name) || before.Leaks(maker, h.Name, &b, isTopic) ||
			now.Check(access.Subject{User: maker, VHost: h.Name}, access.Read, access.Exchange(b.Source)) != nil) {
			return true
		}
		return !now.Leaks(maker, h.Name, &b, isTopic)
	})
}

// reviewNewBindingsLocked suspends or resumes the bindings that some changes have just made.
func (h *Host) reviewNewBindingsLocked(changes []*state.Change) error {
	var made []router.Binding
	for _, c := range changes {
		if c.Op == schema.Bind && (c.Binding.Maker != "" || c.Binding.Suspended) {
			made = append(made, c.Binding)
		}
	}
	return h.toggleLocked(h.outdatedLocked(made, nil, h.of.Access()))
}

// toggleLocked resumes the suspended bindings, and suspends the others. It creates nothing, so no memory limit applies and no event is sent.
func (h *Host) toggleLocked(bindings []router.Binding) error {
	if h.Topology.Deleted {
		return nil
	}
	for some := range slices.Chunk(bindings, changesAtOnce) {
		changes := make([]*state.Change, len(some))
		for i, b := range some {
			about := h.aboutLocked(&b)
			if b.Suspended = !b.Suspended; b.Suspended {
				h.of.cfg.Logger.Warn("binding suspended, because its user may no longer read from the exchange", about...)
			} else {
				h.of.cfg.Logger.Info("binding resumed", about...)
			}
			changes[i] = &state.Change{Op: schema.Bind, Binding: b}
		}
		if _, err := h.Commit(h.of.cfg.Term, nil, changes...); err != nil {
			return err
		}
	}
	return nil
}
