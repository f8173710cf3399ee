package modeltest

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	sn "github.com/millrace-mq/millrace/internal/wire/snwire"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	"github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

func (s site) declare(queue string, t model.Type) {
	_, err := s.channel(s.Host).QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": string(t)})
	s.must(err)
}

// send publishes a few messages, and returns their names.
func (o *outside) send(at site, exchange, key string) (names []string) {
	for range pick(o.run, 1, 2, 4) {
		m := model.Message{Exchange: exchange, Key: key, Body: o.name(key), Persistent: true}
		at.publishConfirmed(at.connection(at.Host), &m, model.Outcome{Routed: true})
		names = append(names, m.Body)
	}
	return names
}

// expect enters messages that were confirmed at a step.
func (in *inbox) expect(step int, names ...string) {
	for _, name := range names {
		in.expected[name] = step
	}
}

// consume passes the deliveries of a queue to handle until the inbox has all that it expects.
func (s site) consume(queue string, arguments amqp.Table, in *inbox, handle func(amqp.Delivery)) {
	ch := s.newChannel(s.connection(s.Host))
	s.must(ch.Qos(100, 0, false))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, arguments)
	s.must(err)
	for in.missing() != "" {
		select {
		case d, open := <-deliveries:
			s.expect("the consumer of "+queue+" runs", open, true)
			in.received[string(d.Body)] = true
			handle(d)
			s.must(d.Ack(false))
		case <-time.After(s.timeout):
			s.failf("%s", in.missing())
		}
	}
	s.must(ch.Close())
}

// worker looks for duplicates only among redelivered messages, as guarantee 9 allows.
type worker struct {
	*outside
	jobs *inbox
}

const jobQueue = "jobs"

func (o *outside) newWorker() *worker {
	o.near.declare(jobQueue, pick(o.run, model.Classic, model.Quorum))
	return &worker{o, o.newInbox("the worker")}
}

// work leaves a backlog, and sometimes a job that is unacked.
func (w *worker) work() {
	w.jobs.expect(len(w.log)-1, w.send(w.near, "", jobQueue)...)
	ch := w.channel(w.near.Host)
	for range pick(w.run, 0, 0, 1, 3) {
		if job, found := w.get(ch); found && !w.oneIn(3) {
			w.must(job.Ack(false))
		}
	}
}

func (w *worker) catchUp() {
	ch := w.channel(w.near.Host)
	for job, found := w.get(ch); found; job, found = w.get(ch) {
		w.must(job.Ack(false))
	}
	if text := w.jobs.missing(); text != "" {
		w.failf("%s", text)
	}
}

func (w *worker) get(ch *amqp.Channel) (job amqp.Delivery, found bool) {
	job, found, err := ch.Get(jobQueue, false)
	w.must(err)
	if !found {
		return job, false
	}
	name := string(job.Body)
	if w.jobs.received[name] && !job.Redelivered {
		w.failf("the worker does %s twice, because it lacks the redelivered flag", name)
	}
	w.jobs.received[name] = true
	w.ledger.Consume(name)
	return job, true
}

// streamReader keeps its offset in a database of its own, and relies on guarantee 21.
type streamReader struct {
	*outside
	events *inbox
	next   int64
	read   map[string]bool
	lastID uint64 // of its named publisher
	late   bool   // its application is newer than the first backup
}

const eventStream = "events"

func (o *outside) newStreamReader() *streamReader {
	return &streamReader{outside: o, events: o.newInbox("the reader of the stream"), read: map[string]bool{}, late: o.oneIn(4)}
}

func (s *streamReader) work() {
	if s.late = s.late && !s.backedUp; !s.late {
		s.near.declare(eventStream, model.Stream)
		s.events.expect(len(s.log)-1, s.send(s.near, "", eventStream)...)
		s.events.expect(len(s.log)-1, s.sendBundle()...)
	}
}

// announced returns the address of a port, as the broker has printed it.
func (r *run) announced(protocol string) string {
	var found []string
	line, broker := regexp.MustCompile(`for `+protocol+` on .*?(127\.0\.0\.\d+:\d+).*\n`), r.entry().broker
	r.within(brokertest.Timeout, func() string {
		if found = line.FindStringSubmatch(broker.Stdout.String()); found == nil {
			return "the broker has announced no port for " + protocol
		}
		return ""
	})
	return found[1]
}

// sendBundle publishes the same frame twice over the stream protocol, and returns the names of its messages.
func (s *streamReader) sendBundle() (names []string) {
	socket, err := net.Dial("tcp", s.announced("streams"))
	s.must(err)
	defer socket.Close()
	c := streamclient.New(socket, 4096, s.timeout)
	s.must(c.LogIn("model", model.Admin, model.Admin, s.near.Name))
	_, err = c.Call(streamwire.DeclarePublisher, uint8(0), "meter", eventStream)
	s.must(err)
	var entries []bundle.Entry
	for range pick(s.run, 1, 2, 5) {
		name := s.name("bundled")
		s.lastID++
		names, entries = append(names, name), append(entries, streamtest.Entry(s.lastID, streamtest.Data(name)))
	}
	s.must(errors.Join(streamtest.Publish(c, entries...), streamtest.Publish(c, entries...)))
	for _, name := range names {
		s.ledger.Confirm(name)
	}
	return names
}

func (s *streamReader) catchUp() {
	if s.late {
		return
	}
	s.near.consume(eventStream, amqp.Table{"x-stream-offset": s.next}, s.events, func(d amqp.Delivery) {
		offset, _ := d.Headers["x-stream-offset"].(int64)
		if offset < s.next {
			s.failf("%s has offset %d, but the reader has asked for %d", d.Body, offset, s.next)
		}
		s.expect("an earlier copy of "+string(d.Body), s.read[string(d.Body)], false)
		s.next, s.read[string(d.Body)] = offset+1, true
	})
}

// sensor publishes over MQTT-SN with QoS 2, and completes each exchange only when it next connects.
type sensor struct {
	*outside
	levels *inbox
	lastID uint16
}

const sensorQueue = "levels"

func (o *outside) newSensor() *sensor {
	o.near.declare(sensorQueue, model.Classic)
	o.must(o.channel(o.near.Host).QueueBind(sensorQueue, sensorQueue, model.TopicExchange, false, nil))
	return &sensor{o, o.newInbox("the consumer of the sensor"), 1}
}

func (s *sensor) work() {
	socket, err := net.Dial("udp", s.announced("MQTT-SN"))
	s.must(err)
	defer socket.Close()
	ask := func(p sn.Packet, want sn.Type) {
		s.within(s.timeout, func() string {
			buffer := make([]byte, 100)
			socket.SetDeadline(time.Now().Add(time.Second))
			socket.Write(p.Append(nil))
			n, err := socket.Read(buffer)
			if answer, _ := sn.Parse(buffer[:n]); answer.Type != want || answer.Code != sn.Accepted {
				return fmt.Sprintf("the sensor sent %+v, and got %+v, %v", p, answer, err)
			}
			return ""
		})
	}
	name := s.name("level")
	ask(sn.Packet{Type: sn.Connect, Code: sn.ProtocolID, Data: "tank"}, sn.ConnAck)
	ask(sn.Packet{Type: sn.PubRel, ID: s.lastID}, sn.PubComp)
	s.lastID++
	ask(sn.Packet{Type: sn.Publish, Flags: sn.QoS2 | sn.Predefined, Topic: 1, ID: s.lastID, Data: name}, sn.PubRec)
	s.ledger.Confirm(name)
	s.levels.expect(len(s.log)-1, name)
	ask(sn.Packet{Type: sn.Disconnect}, sn.Disconnect)
}

func (s *sensor) catchUp() {
	s.near.consume(sensorQueue, nil, s.levels, func(d amqp.Delivery) { s.ledger.Consume(string(d.Body)) })
}

// plant is a meter that publishes with QoS 2, and two subscribers. One is at the far broker, behind a shovel, so its messages cross
// AMQP 0-9-1 with the header x-millrace-mqtt. Both must get them as the meter has published them.
type plant struct {
	*outside
	meter       *endpoint
	subscribers []*endpoint
	unconfirmed map[uint16]string // by packet identifier
}

const (
	meterTopic = "plant/v1.0/meter"
	meterTags  = "x,y"
)

func (o *outside) newPlant() *plant {
	p := &plant{outside: o, unconfirmed: map[uint16]string{}}
	p.meter = &endpoint{site: o.near, id: "meter", version: mqtt.V5, accepted: p.confirm}
	for i, at := range []site{o.near, o.far} {
		e := &endpoint{site: at, id: fmt.Sprint("display", i), version: pick(o.run, mqtt.V311, mqtt.V5), filter: "plant/#"}
		e.inbox = o.newInbox(e.id)
		e.connect()
		p.subscribers = append(p.subscribers, e)
	}
	o.near.declare("readings", model.Classic)
	o.must(o.channel(o.near.Host).QueueBind("readings", "plant.#", model.TopicExchange, false, nil))
	o.shovel("readings", pick(o.run, o.near, o.far), o.near, o.far, object{"src-queue": "readings", "dest-exchange": model.TopicExchange})
	return p
}

func (p *plant) confirm(id uint16) {
	name := p.unconfirmed[id]
	delete(p.unconfirmed, id)
	p.ledger.Confirm(name)
	for _, e := range p.subscribers {
		e.inbox.expect(len(p.log)-1, name)
	}
}

// work ends with exchanges in every state: the devices stop answering, and the meter may not wait for its last PUBREC.
func (p *plant) work() {
	p.finishPublishes()
	p.meter.stalls = !p.oneIn(4)
	for range pick(p.run, 1, 2, 4) {
		p.publish()
	}
	p.meter.await(func() string { return p.awaited(len(p.unconfirmed)) })
	for _, e := range p.subscribers {
		e.connect()
		e.stalls = !p.oneIn(4)
		e.device.roundTrip()
	}
	if p.oneIn(3) {
		p.publish()
	}
}

// publish uses the lowest free packet identifier, as many small devices do.
func (p *plant) publish() {
	id := uint16(controlID + 1)
	for p.meter.session.Uses(id) {
		id++
	}
	p.unconfirmed[id] = p.name("reading")
	m := mqtt.Publish{QoS: 2, ID: id, Topic: []byte(meterTopic), Properties: tagProperties(meterTags), Payload: []byte(p.unconfirmed[id])}
	p.meter.device.Send(p.meter.session.Publish(m))
}

func (p *plant) finishPublishes() {
	if !p.meter.connect() {
		clear(p.unconfirmed)
	}
	p.meter.await(func() string { return p.awaited(p.meter.session.InFlight()) })
}

func (p *plant) awaited(answers int) string {
	if answers == 0 {
		return ""
	}
	return fmt.Sprintf("the meter waits for %d answers", answers)
}

func (p *plant) catchUp() {
	p.finishPublishes()
	for _, e := range p.subscribers {
		e.connect()
		e.await(e.inbox.missing)
	}
}

// endpoint is an MQTT client that keeps the state of its session, as the standard requires.
type endpoint struct {
	site
	id       string
	version  mqtt.Version
	filter   string          // of a subscriber
	inbox    *inbox          // of a subscriber
	accepted func(id uint16) // gets a publisher's PUBRECs

	session  *mqtttest.Session
	device   *device
	stalls   bool   // it holds its answers back
	withheld []byte // those answers
}

// connect resumes the session if the connection has ended, and ends a stall. It returns false if the broker has no session.
func (e *endpoint) connect() (present bool) {
	name, withheld := deviceName{e.Name, e.id}, e.withheld
	if e.stalls, e.withheld = false, nil; e.devices[name] != nil {
		e.device.Send(withheld)
		return true
	}
	e.device = e.newDevice(e.version, false)
	e.devices[name], e.device.OnOther = e.device, e.handle
	if e.device.Connect(e.id, mqtttest.Login(e.Name+":"+model.Admin, model.Admin), mqtttest.Stored) {
		e.device.Send(e.session.Resume())
		return true
	}
	if e.session = mqtttest.NewSession(e.version); e.filter != "" {
		e.device.Subscribe(mqtttest.Filter(e.filter, 2))
	}
	return false
}

// await handles packets until missing returns "".
func (e *endpoint) await(missing func() string) {
	for missing() != "" {
		p, err := e.device.ReadWithin(e.timeout)
		if err != nil {
			e.failf("%s: %v", missing(), err)
		}
		e.handle(p)
	}
}

func (e *endpoint) handle(p mqtt.Packet) bool {
	result, err := e.session.Handle(p)
	e.must(err)
	if e.stalls {
		e.withheld = append(e.withheld, result.Reply...)
	} else {
		e.device.Send(result.Reply)
	}
	if p.Type == mqtt.PUBREC {
		e.accepted(result.AckID)
	}
	if m := result.Message; m != nil {
		name := string(m.Payload)
		e.inbox.received[name] = true
		e.ledger.Consume(name)
		e.expect("topic and QoS of "+name, []any{string(m.Topic), m.QoS}, []any{meterTopic, 2})
		if e.version == mqtt.V5 {
			e.expect("tags of "+name, tagsOf(m.Properties), meterTags)
		}
	}
	return true
}
