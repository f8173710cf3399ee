package modeltest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// Workers have only shared subscriptions and other clients have none, so a client knows which queue a message comes from.
var (
	clientIDs     = []string{"meter", "pump", "worker1", "worker2"}
	topics        = []string{"a/b", "a/b", "a/c", "b", "a/b/c", "v1.0/b"}
	filters       = []string{"a/b", "a/+", "a/#", "+/b", "#", "status/+"}
	sharedFilters = []string{"$share/g/a/+", "$share/h/#"}
)

// The packet identifiers of a client. Each is used again as soon as it is free.
const (
	publishID    = 1
	unreleasedID = 2
	controlID    = 3
)

func isWorker(id string) bool { return strings.HasPrefix(id, "worker") }

// session picks a connected session that is wanted.
func (r *run) session(wanted func(*model.Session) bool) (*model.Host, *model.Session, *device) {
	h := r.host()
	s := pickIf(r, model.Sorted(h.Sessions), func(s *model.Session) bool { return s.Connection != nil && wanted(s) })
	return h, s, r.devices[deviceName{h.Name, s.ID}]
}

func anySession(*model.Session) bool { return true }

func connectDevice(r *run) {
	r.connect(r.host(), pick(r, clientIDs...))
}

func (r *run) connect(h *model.Host, id string) {
	previous := r.devices[deviceName{h.Name, id}] // is taken over
	if previous != nil {
		r.skipUnless(r.oneIn(3))
		h.Sessions[id].TakeOver()
	}
	c := model.Connection{V5: r.oneIn(2), CleanStart: r.oneIn(5), Lazy: !isWorker(id) && r.oneIn(3)}
	c.Stored = !c.CleanStart || c.V5 && r.oneIn(2)
	will := "no will"
	if r.oneIn(3) {
		body := r.unmarkedBody() // an erasure leaves wills
		m := model.FromTopic("status/"+body, 1, body)
		c.Will, c.RetainWill = &m, !r.oneIn(4)
		will = fmt.Sprintf("will %s, retain %v", label(body), c.RetainWill)
	}
	present := h.Connect(id, c)
	r.plan("%s: %s connects: 5.0 %v, clean %v, stored %v, lazy %v, %s", h.Name, id, c.V5, c.CleanStart, c.Stored, c.Lazy, will)
	r.expect("session present", r.dialDevice(deviceName{h.Name, id}, c), present)
	if previous != nil {
		previous.awaitEnd()
	}
}

func disconnectDevice(r *run) {
	h, s, _ := r.session(anySession)
	r.disconnect(h, s, r.oneIn(2))
}

func (r *run) disconnect(h *model.Host, s *model.Session, lost bool) {
	s.Disconnect(lost)
	r.plan("%s: %s disconnects, lost %v", h.Name, s.ID, lost)
	name := deviceName{h.Name, s.ID}
	d := r.devices[name]
	if !lost {
		d.Send(mqtt.AppendDisconnect(nil, d.Version, &mqtt.Disconnect{}))
	}
	r.must(d.Close())
	delete(r.devices, name)
	r.eventually(func() string { return difference("MQTT", collect(r, gotMQTT), collect(r.m, wantMQTT)) }) // its will is out by then
}

// dropObsoleteDevices waits for the end of the connections that the model has closed.
func (r *run) dropObsoleteDevices() {
	for name, d := range r.devices {
		if h := r.m.Hosts[name.host]; h == nil || h.Sessions[name.id] == nil || h.Sessions[name.id].Connection == nil {
			d.awaitEnd()
			delete(r.devices, name)
		}
	}
}

func subscribe(r *run) {
	h, s, _ := r.session(anySession)
	filter, qos := pick(r, filters...), pick(r, 0, 1, 1, 2, 2)
	if isWorker(s.ID) {
		filter = pick(r, sharedFilters...)
	}
	r.subscribeTo(h, s, filter, qos)
}

func (r *run) subscribeTo(h *model.Host, s *model.Session, filter string, qos int) {
	d := r.devices[deviceName{h.Name, s.ID}]
	s.Subscribe(filter, qos)
	r.plan("%s: %s subscribes to %s with QoS %d", h.Name, s.ID, filter, qos)
	r.expect("SUBACK", d.Subscribe(mqtttest.Filter(filter, uint8(qos))), []mqtt.ReasonCode{mqtt.ReasonCode(qos)})
}

func unsubscribe(r *run) {
	h, s, d := r.session(anySession)
	filter := pick(r, keys(s.Subscriptions)...)
	s.Unsubscribe(filter)
	r.plan("%s: %s unsubscribes from %s", h.Name, s.ID, filter)
	d.Unsubscribe(filter)
}

func publishMQTT(r *run) {
	h, s, _ := r.session(anySession)
	r.publishMQTT(h, s, pick(r, topics...))
}

func (r *run) publishMQTT(h *model.Host, s *model.Session, topic string) {
	d := r.devices[deviceName{h.Name, s.ID}]
	m, retain, id := model.FromTopic(topic, pick(r, 0, 1, 1, 2, 2), r.body()), r.oneIn(4), uint16(publishID)
	if s.Connection.V5 && r.oneIn(2) {
		m.Tags = "x,y"
	}
	if retain && r.oneIn(4) {
		m.Body = ""
	}
	outcome := model.Outcome{Routed: true, Refused: true}
	if m.QoS < 2 || !s.Connection.V5 || !h.RefusesOnce(m, retain) {
		outcome = h.PublishMQTT(m, retain)
	}
	want, closes := publishAnswer(outcome, m.QoS, s.Connection.V5)
	if m.QoS == 2 && s.Unreleased == nil && !want.Failed() && !closes && r.oneIn(2) {
		s.Unreleased, id = &m, unreleasedID
	}
	if closes {
		r.skipUnless(s.Connection.Will == nil)
		s.Disconnect(false)
	}
	r.plan("%s: %s publishes %q to %s with QoS %d, retain %v, id %d", h.Name, s.ID, label(m.Body), m.Topic, m.QoS, retain, id)
	d.Send(d.PublishPacket(mqtt.Publish{
		QoS: uint8(m.QoS), Retain: retain, Topic: []byte(m.Topic), ID: id, Properties: tagProperties(m.Tags), Payload: []byte(m.Body),
	}))
	switch {
	case closes:
	case m.QoS == 0:
		d.roundTrip()
	case m.QoS == 1:
		r.expect("PUBACK", d.ExpectAck(mqtt.PUBACK, id).Code, want)
	default:
		r.expect("PUBREC", d.ExpectAck(mqtt.PUBREC, id).Code, want)
		if id == publishID && !want.Failed() {
			d.release(id)
		}
	}
	r.acceptedIf(m.QoS > 0 && !closes && !want.Failed(), h, m)
}

// publishAnswer returns the code that a publisher gets, or that its connection is closed. See "Sessions" in docs/reference/mqtt.md.
func publishAnswer(outcome model.Outcome, qos int, v5 bool) (code mqtt.ReasonCode, closes bool) {
	switch refused := outcome.Refused && qos > 0; {
	case !v5:
		return mqtt.Success, refused && !outcome.Stored
	case refused:
		return mqtt.QuotaExceeded, false
	case !outcome.Routed:
		return mqtt.NoMatchingSubscribers, false
	}
	return mqtt.Success, false
}

func (d *device) release(id uint16) { d.run.expect("PUBCOMP", d.Release(id), mqtt.Success) }

// releaseQoS2 acts like a client that has missed a PUBREC, perhaps several connections or restarts ago. Nobody may get a second copy.
func releaseQoS2(r *run) {
	h, s, d := r.session(func(s *model.Session) bool { return s.Unreleased != nil })
	m := s.Unreleased
	s.Unreleased = nil
	r.plan("%s: %s repeats and releases %q", h.Name, s.ID, label(m.Body))
	d.Send(d.PublishPacket(mqtt.Publish{Dup: true, QoS: 2, Topic: []byte(m.Topic), ID: unreleasedID, Payload: []byte(m.Body)}))
	r.expect("PUBREC fails", d.ExpectAck(mqtt.PUBREC, unreleasedID).Code.Failed(), false)
	d.release(unreleasedID)
}

// receiveMQTT waits until the clients have received and acknowledged their deliveries, and checks that they have received no others.
func (r *run) receiveMQTT(deliveries []model.Delivery) {
	deliveries = slices.DeleteFunc(slices.Clone(deliveries), func(d model.Delivery) bool { return d.Channel != 0 })
	// A copy counts first for a delivery that no other client can take.
	slices.SortStableFunc(deliveries, func(a, b model.Delivery) int { return len(a.Clients) - len(b.Clients) })
	r.eventually(func() string {
		for name, d := range r.devices {
			if slices.ContainsFunc(deliveries, func(want model.Delivery) bool { return isFor(want, name) }) || len(d.inbox)+len(d.awaiting) > 0 {
				deliveries = r.drain(name, d, deliveries)
			}
		}
		if len(deliveries) > 0 {
			return fmt.Sprintf("%v in %s has not received %s", deliveries[0].Clients, deliveries[0].Host, describe(deliveries[0].Message))
		}
		for name, d := range r.devices {
			if len(d.awaiting) > 0 {
				return fmt.Sprintf("%v has not received a PUBREL", name)
			}
		}
		return ""
	})
}

func isFor(d model.Delivery, name deviceName) bool {
	return d.Host == name.host && slices.Contains(d.Clients, name.id)
}

// drain reads until a round trip brings nothing new, so that the broker has all acknowledgements. It returns the deliveries still missing.
func (r *run) drain(name deviceName, d *device, missing []model.Delivery) []model.Delivery {
	for received, awaiting := -1, 0; received < len(d.inbox) || awaiting != len(d.awaiting); {
		received, awaiting = len(d.inbox), len(d.awaiting)
		d.roundTrip()
	}
	for _, got := range d.inbox {
		// Only the messages of a session's own queue have an order.
		at := slices.IndexFunc(missing, func(want model.Delivery) bool {
			return isFor(want, name) && want.Retain == got.Retain && (!want.Retain && !isWorker(name.id) || want.Body == string(got.Payload))
		})
		if at < 0 {
			r.failf("%v has received %q on %s, which the model has not sent", name, label(string(got.Payload)), got.Topic)
		}
		want := missing[at]
		topic, _ := want.AsMQTT()
		r.expect("delivery to "+name.id, []string{label(string(got.Payload)), string(got.Topic)}, []string{label(want.Body), topic})
		if d.Version == mqtt.V5 {
			r.expect("tags of "+label(want.Body), tagsOf(got.Properties), want.Tags)
		}
		if want.QoS >= 0 {
			r.expect("QoS of "+label(want.Body), got.QoS, want.QoS)
		}
		if got.QoS > 0 && (want.Delivered || !want.MayBeFlagged) {
			r.expect("DUP flag of "+label(want.Body), got.Dup, want.Delivered)
		}
		missing = slices.Delete(missing, at, at+1)
	}
	d.inbox = nil
	return missing
}

func wantMQTT(m *model.Broker, f *facts) {
	for _, h := range m.Hosts {
		for _, s := range h.Sessions {
			f.add("session", h.Name, s.ID, "connected", s.Connection != nil)
			for filter, qos := range s.Subscriptions {
				f.add("subscription", h.Name, s.ID, filter, qos)
			}
		}
		for topic, retained := range h.Retained {
			f.add("retained", h.Name, topic, len(retained.Body))
		}
	}
}

func gotMQTT(r *run, f *facts) {
	var sessions, subscriptions, retained []struct {
		VHost, Filter, Topic string
		ID                   string `json:"client_id"`
		Connected            bool
		QoS, Bytes           int
	}
	r.call("GET", "mqtt-sessions", nil, &sessions)
	r.call("GET", "mqtt-subscriptions", nil, &subscriptions)
	r.call("GET", "mqtt-retained", nil, &retained)
	for _, s := range sessions {
		f.add("session", s.VHost, s.ID, "connected", s.Connected)
	}
	for _, s := range subscriptions {
		f.add("subscription", s.VHost, s.ID, s.Filter, s.QoS)
	}
	for _, m := range retained {
		f.add("retained", m.VHost, m.Topic, m.Bytes)
	}
}
