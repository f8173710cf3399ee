package bridge

import (
	"cmp"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// A restored broker has the bridges of the original, which may still be running. So its virtual hosts with bridges begin paused. They have
// no runners, and so neither links nor cleanups. A pause never begins while a supervisor runs.

// pauseKey is in the client state of a paused virtual host, which is replicated but is no part of the definitions. It needs no check
// of the feature level: it is stored only before a node founds a cluster, which begins at that node's level and so refuses older versions.
var pauseKey = schema.BridgePause.Key("restored")

// IsPaused reports whether the bridges of a virtual host wait for [Supervisor.EndPause].
func IsPaused(vh *broker.VHost) bool { return vh.ClientKeys.Record(pauseKey) != 0 }

// Pause pauses the virtual hosts of a broker that have bridges or pending cleanups. The broker must have no supervisor. The groups of a
// cluster share bridged, the names of the hosts with bridges, because a group's copy of the parameters may be older than group 0's.
func Pause(b *broker.Broker, bridged map[string]bool) error {
	for p := range b.Access().VHostParameters() {
		if p.Component == spec.ShovelComponent || p.Component == spec.UpstreamComponent {
			bridged[p.VHost] = true
		}
	}
	for _, h := range b.Hosts() {
		vh := h.Leader().(*broker.VHost)
		if shard, _ := h.Shard(); shard > 0 || IsPaused(vh) || !bridged[vh.Name] && len(stateKeys(vh, schema.BridgeCleanup)) == 0 {
			continue
		}
		if err := vh.StoreState(broker.StateChange{Key: pauseKey, Value: []byte{1}}); err != nil {
			return err
		}
	}
	return nil
}

// EndPause starts the links and cleanups of all paused virtual hosts, and returns their number once that is durable.
func (s *Supervisor) EndPause() (hosts int, err error) {
	s.planning.Lock()
	for _, h := range s.cfg.Broker.Hosts() {
		if vh := h.Leader().(*broker.VHost); err == nil && IsPaused(vh) {
			hosts++
			err = vh.StoreState(broker.StateChange{Key: pauseKey})
		}
	}
	s.planning.Unlock()
	s.markAllStale()
	if err != nil {
		return 0, err
	}
	return hosts, s.cfg.Broker.AwaitAllSafe()
}

// withhold removes the plans of a paused virtual host from wanted, and describes their links.
func withhold(vh *broker.VHost, wanted map[Key]*Plan, since time.Time) (links []Status) {
	for key, p := range wanted {
		if p.host == vh {
			delete(wanted, key)
			links = append(links, Status{
				Key: key, Owner: cmp.Or(p.Owner.Name, access.OperatorName), State: Paused, Since: since, Source: p.Source, Destination: p.Destination,
				Cause: "restored from a backup; 'millrace bridge resume' starts it", Remaining: Unknown, Backlog: Unknown,
			})
		}
	}
	return links
}

func (s *Supervisor) pausedLinks() (all []Status) {
	s.planning.Lock()
	defer s.planning.Unlock()
	for _, links := range s.paused {
		all = append(all, links...)
	}
	return all
}
