package monitor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Bridge is a shovel or a federation link at one moment. Its Backlog includes the pending messages, or a stalled link would hide as
// many as its prefetch count.
type Bridge struct {
	bridge.Status
	// Measured is false until the link has been watched for long enough to have rates.
	Measured bool
	// Rate is the number of messages that it forwards per second, and Growth the change of its backlog per second.
	Rate, Growth float64
}

// staleBridgeSample is the age in ms after which a sample says too little about a link's current rates.
const staleBridgeSample = 120_000

// bridgeSamples turns the counters of links into rates. Samples are taken only on request.
type bridgeSamples struct {
	sync.Mutex
	of map[bridge.Key]*bridgeSeries
}

type bridgeSeries struct {
	queue.Samples[bridgeReading]
	last bridgeReading
	at   int64 // of last, in ms
}

type bridgeReading struct{ forwarded, backlog int64 }

// look samples all links, and forgets those that are gone.
func (b *bridgeSamples) look(now int64, links func() []bridge.Status) []Bridge {
	b.Lock() // first, so that readings arrive in order
	defer b.Unlock()
	current := links()
	all, kept := make([]Bridge, len(current)), make(map[bridge.Key]*bridgeSeries, len(current))
	for i, l := range current {
		if l.Backlog != bridge.Unknown {
			l.Backlog += l.Pending
		}
		s := b.of[l.Key]
		if s == nil || now-s.at > staleBridgeSample || l.Forwarded < s.last.forwarded { // a link that was made again counts from 0
			s = &bridgeSeries{}
		}
		s.last, s.at, kept[l.Key] = bridgeReading{l.Forwarded, l.Backlog}, now, s
		before, span := s.Look(now, s.last)
		all[i] = Bridge{Status: l, Measured: span >= firstLook.Milliseconds()}
		if seconds := float64(span) / 1000; all[i].Measured {
			all[i].Rate = float64(l.Forwarded-before.forwarded) / seconds
			if l.Backlog != bridge.Unknown && before.backlog != bridge.Unknown {
				all[i].Growth = float64(l.Backlog-before.backlog) / seconds
			}
		}
	}
	b.of = kept
	return all
}

// WatchBridges sets the source of [Monitor.Bridges]. Call it before the monitor is shared.
func (m *Monitor) WatchBridges(links func() []bridge.Status) { m.links = links }

// Bridges returns the links of the virtual hosts that pass, by host and name.
func (m *Monitor) Bridges(pass func(vhost string) bool) []Bridge {
	if m.links == nil {
		return nil
	}
	return slices.DeleteFunc(m.bridges.look(m.broker.Now(), m.links), func(b Bridge) bool { return !pass(b.VHost) })
}

// MeasuredBridges is like Bridges, but takes a second to measure the rates of busy links that have no recent sample.
func (m *Monitor) MeasuredBridges(ctx context.Context, pass func(vhost string) bool) []Bridge {
	all := m.Bridges(pass)
	if !slices.ContainsFunc(all, func(b Bridge) bool { return !b.Measured && b.State == bridge.Running && b.Forwarded > 0 }) {
		return all
	}
	awaitSecondLook(ctx)
	return m.Bridges(pass)
}

// BridgeFindings returns the links that are down, stalled, faulty or falling behind, or have missed messages.
func BridgeFindings(all []Bridge, now time.Time) []Finding {
	byKind := make(map[string][]Finding)
	for i := range all {
		if b := &all[i]; b.Gap != "" {
			byKind[BridgeGap] = append(byKind[BridgeGap], Finding{
				Kind: BridgeGap, VHost: b.VHost, Bridge: b.Name, Text: b.title() + " has missed messages: " + b.Gap,
				Advice: "have their publisher send them again; for a stream, raise its retention or the shovel's prefetch count",
			})
		}
		if f, ok := all[i].finding(now); ok {
			f.VHost, f.Bridge = all[i].VHost, all[i].Name
			byKind[f.Kind] = append(byKind[f.Kind], f)
		}
	}
	return slices.Concat(some(byKind[BridgeDown]), some(byKind[BridgeStalled]), some(byKind[BridgeGap]), some(byKind[BridgeFault]), some(byKind[BridgeBehind]))
}

// PauseFindings returns the virtual hosts whose bridges are paused. One without links counts too, since cleanups and new links wait.
func (m *Monitor) PauseFindings(pass func(vhost string) bool) (found []Finding) {
	for _, h := range m.Hosts(pass) {
		if vh, ok := h.Leader().(*broker.VHost); ok && bridge.IsPaused(vh) {
			found = append(found, Finding{
				Kind: BridgePaused, VHost: h.Name, Text: "shovels and federation are paused, because this broker was restored from a backup",
				Advice: "if it replaces the original broker, run 'millrace bridge resume'; in a rehearsal, leave them paused",
			})
		}
	}
	return some(found)
}

func (b *Bridge) title() string {
	if b.Kind != bridge.Shovel {
		return fmt.Sprintf("the link of %s %q to upstream %q", b.Kind, b.Local, b.Name)
	}
	return fmt.Sprintf("shovel %q", b.Name)
}

func (b *Bridge) finding(now time.Time) (Finding, bool) {
	name := b.title()
	failure := fmt.Sprintf("%s has been %s for %v", name, b.State, units.RoundDuration(max(now.Sub(b.Since).Round(time.Second), time.Second)))
	if b.Backlog > 0 {
		failure += fmt.Sprintf(", with %s waiting", units.Count(b.Backlog, "message"))
	}
	failure += ": " + b.Cause
	switch {
	case b.State == bridge.Paused: // see PauseFindings
		return Finding{}, false
	case b.State == bridge.Down:
		return Finding{
			Kind: BridgeDown, Text: failure,
			Advice: "check the other broker, the network, and the login and permissions at both ends; 'millrace bridge restart' retries at once",
		}, true
	case b.State == bridge.Stalled:
		return Finding{
			Kind: BridgeStalled, Text: failure,
			Advice: "check the destination for an alarm, a full queue or a missing binding; the messages wait at the source",
		}, true
	case b.Cause != "":
		return Finding{
			Kind: BridgeFault, Text: name + " has a fault: " + b.Cause,
			Advice: "correct that at the other broker, where the link's user may lack a permission; then run 'millrace bridge restart'",
		}, true
	case b.Kind == bridge.FederatedQueue: // it takes only what local consumers ask for, so a backlog is no fault of the link
		return Finding{}, false
	case b.State == bridge.Running && b.Backlog >= minBacklog && b.Growth*60 >= minBacklog:
		return Finding{
			Kind:   BridgeBehind,
			Text:   fmt.Sprintf("%s is falling behind: %d waiting; %.0f/s in, %.0f/s forwarded", name, b.Backlog, b.Rate+b.Growth, b.Rate),
			Advice: "raise its prefetch count if the network has a long round trip; otherwise check the bandwidth and the destination's disk",
		}, true
	}
	return Finding{}, false
}

// RabbitMQState returns the state as RabbitMQ's shovel or federation plugin names it.
func (b *Bridge) RabbitMQState() string {
	switch {
	case b.State == bridge.Starting:
		return "starting"
	case b.State == bridge.Running || b.State == bridge.Stalled:
		return "running"
	case b.Kind == bridge.Shovel:
		return "terminated"
	}
	return "error"
}
