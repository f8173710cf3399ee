package mqtt

import (
	"container/heap"
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// session is the broker's state for one client identifier. Unless noted otherwise, its fields are owned by its
// connection, or guarded by the server's lock while it has none.
type session struct {
	key  sessionKey
	conn *conn         // guarded by the server's lock
	left chan struct{} // closed when conn detaches; nil if there is no waiter; guarded by the server's lock

	expiry        uint32        // how long it outlives its connection, in seconds
	subscriptions subscriptions // also read by the writer and by operators
	queue         string        // the session's own queue; empty before the first subscription
	known         bool          // subscriptions is loaded; after a restart they are only in the topology
	received      []uint16      // identifiers of QoS 2 messages that the client has not released
	released      []uint16      // our packet identifiers that wait for PUBCOMP
	claimed       []uint16      // our packet identifiers with a stored message, while offline; see claim.go
	retained      []retained    // retained messages still to be sent
	will          *will
	stored        []byte // the session's record as last written to the log

	expiresAt, due int64 // in ms, while the client is offline
	place          int   // index in dueSessions, plus one
}

// will is a client's Will Message.
type will struct {
	mqtt.Will
	delay uint32 // in seconds
	user  string // the user it is published as
}

// retained is a retained message still to be sent to a subscription.
type retained struct {
	record segment.LSN
	of     *subscription
	again  bool // the client may have received it already
}

// never is the due time of a session with nothing scheduled.
const never = math.MaxInt64

// away schedules the expiry and the will of a session whose client has disconnected.
func (s *session) away(now int64) {
	s.expiresAt = never
	if s.expiry != NeverExpires {
		s.expiresAt = now + int64(s.expiry)*1000
	}
	s.due = s.expiresAt
	if s.will != nil {
		s.due = min(s.due, now+int64(s.will.delay)*1000)
	}
}

func packetKey(kind schema.KeyPrefix, id string, packet uint16) string {
	return string([]byte{0, byte(kind), byte(packet >> 8), byte(packet)}) + id
}

func parseStateKey(key string) (kind schema.KeyPrefix, id string, packet uint16) {
	kind, id = schema.PrefixOf(key), key[2:]
	if (kind == schema.MQTTReceived || kind == schema.MQTTReleased || kind == schema.MQTTClaimed) && len(id) >= 2 {
		return kind, id[2:], binary.BigEndian.Uint16([]byte(id))
	}
	return kind, id, 0
}

// stateKeys returns all keys under which the session may have stored state.
func (s *session) stateKeys() []string {
	keys := []string{schema.MQTTSession.Key(s.key.name), schema.MQTTGroups.Key(s.key.name)}
	for kind, packets := range map[schema.KeyPrefix][]uint16{schema.MQTTReceived: s.received, schema.MQTTReleased: s.released, schema.MQTTClaimed: s.claimed} {
		for _, packet := range packets {
			keys = append(keys, packetKey(kind, s.key.name, packet))
		}
	}
	return keys
}

// record encodes the session for the log.
func (s *session) record() []byte {
	c := mqtt.Connect{Version: mqtt.V5, Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, s.expiry)}
	if s.queue != "" {
		c.ClientID = []byte(storedSuffix)
	}
	if s.will != nil {
		c.Will, c.HasUser, c.User = &s.will.Will, true, []byte(s.will.user)
	}
	return mqtt.AppendConnect(nil, &c)
}

// read restores the session from its log record.
func (s *session) read(value []byte) error {
	p, _, err := mqtt.ParsePacket(slices.Clone(value), mqtt.V5, mqtt.MaxPacket)
	if err != nil {
		return err
	}
	c, err := mqtt.ParseConnect(p)
	if err != nil {
		return err
	}
	s.expiry, _ = c.Properties.Number(mqtt.SessionExpiry)
	if s.stored = slices.Clone(value); len(c.ClientID) > 0 {
		s.queue = queueName(s.key.name, storedSuffix)
	}
	if c.Will != nil {
		s.will = newWill(c.Will, string(c.User))
	}
	return nil
}

func newWill(w *mqtt.Will, user string) *will {
	made := &will{user: user, Will: mqtt.Will{
		QoS: w.QoS, Retain: w.Retain, Topic: slices.Clone(w.Topic), Payload: slices.Clone(w.Payload), Properties: slices.Clone(w.Properties),
	}}
	made.delay, _ = w.Properties.Number(mqtt.WillDelay)
	return made
}

// groups encodes the shared subscriptions for the log. It returns nil if there are none.
func (s *session) groups() (packets []byte) {
	for sub := range s.subscriptions.groups {
		packet := mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{Name: []byte(sub.name()), Options: sub.Options}}}
		if sub.id != 0 {
			packet.Properties = packet.Properties.AppendNumber(mqtt.SubscriptionID, sub.id)
		}
		packets = mqtt.AppendSubscribe(packets, mqtt.V5, mqtt.SUBSCRIBE, &packet)
	}
	return packets
}

func (s *session) readGroups(value []byte) error {
	for {
		p, n, err := mqtt.ParsePacket(value, mqtt.V5, mqtt.MaxPacket)
		if n == 0 || err != nil {
			return err
		}
		packet, err := mqtt.ParseSubscribe(p, mqtt.V5)
		if err != nil {
			return err
		}
		id, _ := packet.Properties.Number(mqtt.SubscriptionID)
		for _, f := range packet.Filters {
			if group, _, valid := parseShared(string(f.Name)); valid {
				s.subscriptions.put(&subscription{filter: group.filter, group: group.group, Options: f.Options, id: id})
			}
		}
		value = value[n:]
	}
}

// dueSessions is a heap of offline sessions, earliest due time first.
type dueSessions []*session

func (d dueSessions) Len() int           { return len(d) }
func (d dueSessions) Less(i, j int) bool { return d[i].due < d[j].due }

func (d dueSessions) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].place, d[j].place = i+1, j+1
}

// Push implements heap.Interface.
func (d *dueSessions) Push(x any) {
	s := x.(*session)
	*d = append(*d, s)
	s.place = len(*d)
}

// Pop implements heap.Interface.
func (d *dueSessions) Pop() any {
	last := len(*d) - 1
	s := (*d)[last]
	(*d)[last] = nil
	*d = (*d)[:last]
	s.place = 0
	return s
}

// remove removes a session whose client has reconnected.
func (d *dueSessions) remove(s *session) {
	if s.place > 0 {
		heap.Remove(d, s.place-1)
	}
}
