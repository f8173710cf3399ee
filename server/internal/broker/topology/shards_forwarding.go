package topology

import (
	"cmp"
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// A shard cannot forward a message to another, and no publisher waits for a dead letter that could be told so. A sharded super stream
// therefore cannot be a dead-letter or alternate exchange. Whichever of the two is declared later is refused.

// forwardsTo reports whether some arguments, or the definition of a policy, send messages to a super stream.
func forwardsTo(settings map[string]any, s *access.Shared) bool {
	is := func(key, value string) bool { return settings[key] == value || settings["x-"+key] == value }
	return is("alternate-exchange", s.Name) || is("dead-letter-exchange", s.Name) ||
		is("dead-letter-exchange", "") && slices.ContainsFunc(s.Partitions, func(p Partition) bool { return is("dead-letter-routing-key", p.Stream) })
}

// checkForwarders refuses the first of some named objects that forwards to s.
func checkForwarders(objects iter.Seq2[string, map[string]any], s *access.Shared) error {
	for name, settings := range objects {
		if forwardsTo(settings, s) {
			return refusal.Errorf(refusal.Precondition,
				"'%s' cannot send dead letters or unroutable messages to super stream '%s', whose partitions are in several shards", name, s.Name)
		}
	}
	return nil
}

// checkAllForwarding refuses new objects that forward to an existing super stream.
func (h *Host) checkAllForwarding(objects iter.Seq2[string, map[string]any]) (err error) {
	if !h.Sharded() {
		return nil
	}
	for _, s := range h.of.Access().AllShared(h.Name) {
		if s.Kind == access.SuperStream {
			err = cmp.Or(err, checkForwarders(objects, s))
		}
	}
	return err
}

func (h *Host) checkForwarding(name string, settings map[string]any) error {
	return h.checkAllForwarding(func(yield func(string, map[string]any) bool) { yield(name, settings) })
}

// settingsLocked yields the settings of the host's queues, exchanges and policies.
func (h *Host) settingsLocked(yield func(string, map[string]any) bool) {
	more := true
	for _, q := range h.Topology.Router.Queues() {
		more = more && yield(q.Name, q.Arguments)
	}
	for x := range h.Topology.Router.Exchanges() {
		more = more && yield(x.Name, x.Arguments)
	}
	for _, p := range h.Topology.Policies.List(false) {
		more = more && yield(p.Name, p.Definition)
	}
}

// settings yields the settings of the defined queues, exchanges and policies.
func (defs *hostDefinitions) settings(yield func(string, map[string]any) bool) {
	more := true
	for _, q := range defs.queues {
		more = more && yield(q.Name, q.Arguments)
	}
	for _, x := range defs.exchanges {
		more = more && yield(x.Name, x.Arguments)
	}
	for _, p := range defs.policies {
		more = more && yield(p.Name, p.Definition)
	}
}
