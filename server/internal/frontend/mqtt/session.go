package mqtt

import (
	"encoding/binary"
	"math"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// session is the broker's state for one client identifier. Unless noted otherwise, its fields belong to its owner: see lifecycle.go.
type session struct {
	key sessionKey // immutable

	// Guarded by the server's lock.
	conn      *conn         // the owner; nil while the session waits in dueSessions
	left      chan struct{} // closed when conn releases the session; nil if there is no waiter
	due       int64         // time of the next review, in ms
	expiresAt int64         // as operators see it, in ms; 0 if the session is hidden from them
	place     int           // index in dueSessions, plus one
	user      userHash      // of the last connection; the record holds it too, and the owner may read it without the lock
	stale     bool          // its queue was declared or deleted, or its will outdated, since the owner took the session

	// The session's record holds these.
	durable  bool   // queue outlives the connection
	adopted  bool   // made for a queue that was found, and no client has connected since
	expiry   uint32 // how long it outlives its connection, in seconds
	leftAt   int64  // when the client left, in ms; 0 while it is connected
	queue    string // the session's own queue; empty before the first subscription
	will     *will
	owed     *owed     // usually nil
	staleIDs *staleIDs // nil except after a rewind; while there is a writer, changes need its outbox's lock

	// sensor is nil unless the client speaks MQTT-SN. The record holds it too. Any goroutine may read it, so a change replaces it.
	sensor atomic.Pointer[sensor.State]

	subscriptions subscriptions // also read by the writer and by operators; only the shared ones while the client is away
	received      []uint16      // identifiers of QoS 2 messages that the client has not released
	released      []uint16      // our packet identifiers that wait for PUBCOMP
	claimed       []uint16      // our packet identifiers with a stored message, while offline; see claim.go

	tracked *will  // the will that its topic counts, even if it has been cancelled since; see trackWill
	heldAs  uint64 // the fingerprint under which [heldWills] has the session, or 0

	// The footprint in the accounts; see limits.go. Any goroutine may read countedObjects.
	countedObjects atomic.Int32
	countedClients int32

	stored    bool // the log has a record of the session
	dirty     bool // that record is out of date
	suspended bool // its queue is gone, and it counts as a member of no group

	missedTo segment.LSN // QoS 0 messages up to this record are not sent; set before CONNACK
}

// will is a client's Will Message.
type will struct {
	mqtt.Will
	delay uint32            // in seconds
	owner access.SavedLogin // the login that set the will

	// See late_will.go.
	topic     *willTopic // nil if the will was set or loaded without Retain
	twins     *twins     // nil if topic is
	connected uint64     // when the will was set, by the topic's clock
	date      uint64     // when the client was last known to be there, by the same clock
	renewed   bool       // the client has cancelled an earlier will by connecting, or is known to have none held

	// See term.go.
	graces    uint16 // how many leaders have given the client time to return
	heldUntil int64  // when the will is due, in ms, whatever its delay and its session's expiry say; 0 if it is not held
}

// never is the due time of a session with nothing scheduled.
const never = math.MaxInt64

// endsAt returns when the session of an absent client ends, in ms.
func (s *session) endsAt() int64 {
	switch s.expiry {
	case 0:
		return 0
	case NeverExpires:
		return never
	}
	return max(s.leftAt, s.lostAt()) + int64(s.expiry)*1000
}

// willAt returns when the will of an absent client is due, in ms. Only a held will, or a sleeping sensor's, outlasts its session.
func (s *session) willAt() int64 {
	switch {
	case s.will == nil:
		return never
	case s.will.heldUntil != 0:
		return s.will.heldUntil
	case s.lostAt() != 0:
		return s.lostAt()
	case s.suspended:
		return 0
	}
	return min(s.endsAt(), s.leftAt+int64(s.will.delay)*1000)
}

// hasGroupsOrPackets reports whether the session has shared subscriptions or packet identifiers.
func (s *session) hasGroupsOrPackets() bool {
	return int(s.subscriptions.shared)+len(s.received)+len(s.released)+len(s.claimed) > 0
}

func (s *session) connectedLocked() bool { return s.conn != nil && s.conn != housekeeping }

// listedLocked reports whether operators see the session.
func (s *session) listedLocked() bool { return s.connectedLocked() || s.expiresAt != 0 }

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

// forgetPackets returns the changes that remove stored packet identifiers of one kind.
func (s *session) forgetPackets(kind schema.KeyPrefix, packets []uint16) (changes []broker.StateChange) {
	for _, packet := range packets {
		changes = append(changes, broker.StateChange{Key: packetKey(kind, s.key.name, packet)})
	}
	return changes
}

// record returns the change that brings the session's record up to date. A session needs none if a crash would leave nothing of it to
// keep, publish or delete. docs/spec/format.md has the layout.
func (s *session) record() broker.StateChange {
	change := broker.StateChange{Key: schema.MQTTSession.Key(s.key.name)}
	if s.expiry == 0 && s.will == nil && !s.durable {
		return change
	}
	c := mqtt.Connect{Version: mqtt.V5, Clean: s.adopted, Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, s.expiry)}
	if s.staleIDs != nil {
		c.Properties = c.Properties.AppendText(mqtt.AuthenticationMethod, []byte("stale")).AppendText(mqtt.AuthenticationData, s.staleIDs[:])
	}
	if s.durable && !s.suspended {
		c.Properties = c.Properties.AppendNumber(mqtt.RequestResponseInfo, 1)
	}
	if state := s.sensor.Load(); state != nil {
		c.Properties = state.AppendTo(c.Properties)
	}
	if s.expiry > 0 {
		c.Properties = s.owed.appendTo(c.Properties)
	}
	if s.user != 0 {
		c.HasPassword, c.Password = true, binary.BigEndian.AppendUint64(nil, uint64(s.user))
	}
	if s.durable {
		c.ClientID = []byte(s.queue[len(queuePrefix)+len(s.key.name):])
	}
	if s.will != nil {
		c.Will, c.HasUser, c.KeepAlive = &s.will.Will, true, s.will.graces
		if s.will.owner.Backend == "" { // older versions take this name for one of the broker's own users
			c.User = []byte(s.will.owner.Name)
		}
	}
	change.Value = binary.BigEndian.AppendUint64(mqtt.AppendConnect(nil, &c), uint64(s.leftAt))
	if s.will != nil {
		change.Value = s.will.owner.AppendTo(change.Value)
	}
	return change
}

// store logs the session's record, and other changes in the same batch, if the record is out of date. It does not wait for the sync.
func (s *session) store(others ...broker.StateChange) error {
	if !s.dirty {
		return nil
	}
	change := s.record()
	if change.Value != nil || s.stored {
		if err := s.key.vhost.StoreState(append(others, change)...); err != nil {
			return err
		}
	}
	s.stored, s.dirty = change.Value != nil, false
	return nil
}

// read restores the session from its log record.
func (s *session) read(value []byte) error {
	p, n, err := mqtt.ParsePacket(value, mqtt.V5, mqtt.MaxPacket)
	if err != nil {
		return err
	}
	c, err := mqtt.ParseConnect(p)
	if err != nil {
		return err
	}
	s.stored, s.adopted = true, c.Clean
	if len(c.Password) == 8 {
		s.user = userHash(binary.BigEndian.Uint64(c.Password))
	}
	s.expiry, _ = c.Properties.Number(mqtt.SessionExpiry)
	if stale, _ := c.Properties.Text(mqtt.AuthenticationData); len(stale) == len(staleIDs{}) {
		s.staleIDs = new(staleIDs(stale))
	}
	rest := value[n:]
	if len(rest) >= 8 { // older versions wrote only the packet
		s.leftAt, rest = int64(binary.BigEndian.Uint64(rest)), rest[8:]
	}
	if s.owed, c.Properties, err = parseOwed(c.Properties, s.leftAt == 0); err != nil {
		return err
	}
	s.sensor.Store(sensor.Parse(c.Properties)) // its limit of size does not count the list
	if s.durable = len(c.ClientID) > 0; s.durable {
		_, active := c.Properties.Number(mqtt.RequestResponseInfo)
		s.queue, s.suspended = queueName(s.key.name, string(c.ClientID)), !active // see resumeIfQueueExists
	}
	if c.Will == nil {
		return nil
	}
	owner := access.SavedLogin{Identity: access.Identity{Name: string(c.User)}} // older versions wrote only the name
	if len(rest) > 0 {
		if owner, err = access.ParseSavedLogin(rest); err != nil {
			return err
		}
	}
	s.will = newWill(c.Will, owner)
	s.will.graces = c.KeepAlive
	return nil
}

func newWill(w *mqtt.Will, owner access.SavedLogin) *will {
	made := &will{owner: owner, Will: mqtt.Will{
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
			if group, _, valid := topicfilter.ParseShared(string(f.Name)); valid {
				s.subscriptions.put(&subscription{filter: group.Filter, group: group.Group, Options: f.Options, id: id})
			}
		}
		value = value[n:]
	}
}

func (s *session) dueAt() int64    { return s.due }
func (s *session) heapPlace() *int { return &s.place }
