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

// session is what the broker keeps for a client identifier. It belongs to its connection while there is one, but for what says
// otherwise, and to the server's lock while there is none.
type session struct {
	key  sessionKey
	conn *conn         // guarded by the server's lock
	left chan struct{} // closed when conn has left it, if somebody waits for that; guarded by the server's lock

	expiry        uint32        // how long it outlives its connection, in seconds
	subscriptions subscriptions // the writer and operators read them too
	queue         string        // of its own; empty before the first subscription
	known         bool          // subscriptions are known: of one from before the last start they are in the topology
	received      []uint16      // identifiers of QoS 2 messages that the client has not released
	released      []uint16      // identifiers of ours whose PUBREL waits for PUBCOMP
	claimed       []uint16      // identifiers of ours whose message is kept, while the client is away: see claim.go
	retained      []retained    // messages that are yet to be sent
	will          *will
	stored        []byte // what the log has of it

	expiresAt, due int64 // in ms, while the client is away
	place          int   // among the sessions that are due, plus one
}

// will is a client's last message.
type will struct {
	mqtt.Will
	delay uint32 // in seconds
	user  string // in whose name it is published
}

// retained is a retained message that a subscription is yet to get.
type retained struct {
	record segment.LSN
	of     *subscription
	again  bool // the client may have got it before
}

// never is when a session is due that waits for nothing.
const never = math.MaxInt64

// away notes when something has to happen to a session whose client has gone.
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

// stateKeys are all keys under which something may be kept for the session.
func (s *session) stateKeys() []string {
	keys := []string{schema.MQTTSession.Key(s.key.name), schema.MQTTGroups.Key(s.key.name)}
	for kind, packets := range map[schema.KeyPrefix][]uint16{schema.MQTTReceived: s.received, schema.MQTTReleased: s.released, schema.MQTTClaimed: s.claimed} {
		for _, packet := range packets {
			keys = append(keys, packetKey(kind, s.key.name, packet))
		}
	}
	return keys
}

// record is what the log is to have of the session.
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

// read takes over what the log has of it.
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

// groups is what the log is to have of the shared subscriptions; nil if there are none.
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

// dueSessions is a heap of the sessions whose clients are away, the earliest due first.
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

// remove takes a session away whose client is back.
func (d *dueSessions) remove(s *session) {
	if s.place > 0 {
		heap.Remove(d, s.place-1)
	}
}
