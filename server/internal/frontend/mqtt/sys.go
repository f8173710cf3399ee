package mqtt

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// The topics under $SYS/broker/ use Mosquitto's names. Their values are not stored in the log: they are computed on
// subscription, and then periodically while there are subscribers.
const sysPrefix = "$SYS/broker/"

// traffic counts the traffic in one direction.
type traffic struct{ packets, bytes, messages, payload atomic.Uint64 }

func (t *traffic) message(payload int) {
	t.messages.Add(1)
	t.payload.Add(uint64(payload))
}

// sys holds the $SYS subscribers and the values last sent to them. Its lock is taken before all others.
type sys struct {
	sync.Mutex
	listeners map[*conn]struct{}
	timer     *time.Timer // nil while there are no listeners
	values    map[string]string
	madeAt    int64 // in ms
	loads     map[string]*load
}

// load holds the moving averages of a per-minute rate, one for each span in loadMinutes.
type load struct {
	count    uint64
	averages [len(loadMinutes)]float64
}

var loadMinutes = [...]float64{1, 5, 15}

// isSys reports whether a filter may match the broker's $SYS topics. Bridge state topics carry ordinary messages.
func isSys(filter string) bool {
	return strings.HasPrefix(filter, "$SYS/") && !strings.HasPrefix(filter, sysPrefix+"connection/")
}

// listenToSys registers the connection for $SYS updates. The subscriptions in fresh get the current values.
func (c *conn) listenToSys(fresh []*subscription) {
	s := c.server
	if s.cfg.SysInterval < 0 || c.session.subscriptions.sys == 0 || !c.maySeeSys() {
		return
	}
	s.sys.Lock()
	if s.sys.timer == nil {
		s.sys.values, s.sys.timer = s.sysValuesLocked(), time.AfterFunc(s.cfg.SysInterval, s.updateSys)
	}
	s.sys.listeners[c], c.inSysListeners = struct{}{}, true
	values := s.sys.values // never modified
	s.sys.Unlock()
	c.sendSys(values, true, func(topic []byte) []*subscription { return appendMatching(nil, fresh, topic) })
}

func (c *conn) leaveSys() {
	if !c.inSysListeners {
		return
	}
	sys := &c.server.sys
	sys.Lock()
	defer sys.Unlock()
	delete(sys.listeners, c)
	if len(sys.listeners) == 0 {
		sys.timer.Stop()
		sys.timer = nil
	}
}

func (s *Server) updateSys() {
	s.sys.Lock()
	timer := s.sys.timer
	if timer == nil {
		s.sys.Unlock()
		return
	}
	now := s.sysValuesLocked()
	changed := maps.Clone(now)
	maps.DeleteFunc(changed, func(name, value string) bool { return s.sys.values[name] == value })
	s.sys.values = now
	listeners := slices.Collect(maps.Keys(s.sys.listeners))
	s.sys.Unlock()
	for _, c := range listeners {
		if !c.out.backedUp(c) && c.maySeeSys() {
			c.sendSys(changed, false, func(topic []byte) []*subscription { return c.appendSubscribed(nil, "", topic) })
		}
	}
	s.sys.Lock()
	defer s.sys.Unlock()
	if s.sys.timer == timer {
		timer.Reset(s.cfg.SysInterval)
	}
}

// sendSys sends the values that a subscription matches and the client may read, with QoS 0. No lock may be held.
func (c *conn) sendSys(values map[string]string, retained bool, matching func(topic []byte) []*subscription) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		topic := []byte(sysPrefix + name)
		subs := matching(topic)
		if len(subs) == 0 {
			continue
		}
		if allowed, err := c.mayReceive(nil, topic); err != nil {
			return
		} else if !allowed {
			continue
		}
		perPacket := len(subs)
		if c.getsCopies() {
			perPacket = 1
		}
		for some := range slices.Chunk(subs, perPacket) {
			m := mqtt.Publish{Topic: topic, Payload: []byte(values[name]), Retain: retained}
			for _, sub := range some {
				if sub.id != 0 {
					m.Properties = m.Properties.AppendNumber(mqtt.SubscriptionID, sub.id)
				}
			}
			if c.fits(&m, len(m.Payload)) {
				c.out.add(c, func(dst []byte) []byte { return mqtt.AppendPublish(dst, c.version, &m) })
			}
		}
	}
}

// sysValuesLocked computes the values, keyed by topic without the prefix.
func (s *Server) sysValuesLocked() map[string]string {
	now := s.broker.Now()
	values := map[string]string{"version": "millrace " + s.cfg.Version, "uptime": fmt.Sprint((now-s.started)/1000, " seconds")}
	minutes := float64(max(now-s.sys.madeAt, 1)) / 60_000
	s.sys.madeAt = now
	average := func(name string, count uint64) {
		l := cmp.Or(s.sys.loads[name], &load{})
		rate := float64(count-l.count) / minutes
		s.sys.loads[name], l.count = l, count
		for i, span := range loadMinutes {
			l.averages[i] = rate + (l.averages[i]-rate)*math.Exp(-minutes/span)
			values[fmt.Sprintf("load/%s/%.0fmin", name, span)] = fmt.Sprintf("%.2f", l.averages[i])
		}
	}
	counts := s.sysCounts()
	average("connections", s.connections.Load())
	for way, t := range map[string]*traffic{"received": &s.received, "sent": &s.sent} {
		counts["messages/"+way], counts["bytes/"+way] = t.packets.Load(), t.bytes.Load()
		counts["publish/messages/"+way], counts["publish/bytes/"+way] = t.messages.Load(), t.payload.Load()
		average("messages/"+way, t.packets.Load())
		average("publish/"+way, t.messages.Load())
		average("bytes/"+way, t.bytes.Load())
	}
	for name, n := range counts {
		values[name] = strconv.FormatUint(n, 10)
	}
	return values
}

// sysCounts counts clients, subscriptions and messages.
func (s *Server) sysCounts() map[string]uint64 {
	all, connected := s.Sessions()
	counts := map[string]uint64{
		"clients/total": uint64(all), "clients/connected": uint64(connected), "clients/disconnected": uint64(all - connected),
		"retained messages/count": uint64(s.Retained()), "publish/messages/dropped": s.dropped.Load(),
		"subscriptions/count": 0, "shared_subscriptions/count": 0, "messages/stored": 0,
	}
	for _, h := range s.broker.Hosts() {
		for range s.ownSubscriptions(h) {
			counts["subscriptions/count"]++
		}
		for _, length := range h.QueueLengths() {
			if length.Holds.HasMessages() {
				counts["messages/stored"] += uint64(length.Messages())
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	counts["clients/maximum"] = uint64(s.mu.peakConns)
	for _, members := range s.mu.groups {
		counts["shared_subscriptions/count"] += uint64(members)
	}
	return counts
}
