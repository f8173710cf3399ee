package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/mqttlink"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// mqttBridge is the [Link] of a shovel with MQTT topics. Its messages wait in a session at each broker.
type mqttBridge struct {
	spec.Shovel
	value      string // of its parameter
	queues     mqttQueues
	subscribed bool // the local session has its subscriptions
	isNew      bool // this link has created that session, and has not run yet
	suspects   struct{ in, out mqttlink.Suspects }

	madeRemote atomic.Bool // this link has created the remote session, so no earlier link had that one
}

// clientID names the local session of an MQTT bridge.
func (k Key) clientID() string { return fmt.Sprintf("bridge-%.40s-%s", k.Name, k.ID()) }

// Run implements [Link].
func (b *mqttBridge) Run(ctx context.Context, a *Attempt) error {
	if err := b.keepMessages(ctx, a); err != nil {
		return err
	}
	a.job.noteSourceTried()
	err := b.connectAndRun(ctx, a, false)
	for errors.Is(err, mqttlink.ErrStrike) && chans.Sleep(ctx, strikePause) {
		err = b.connectAndRun(ctx, a, true)
	}
	return err
}

// strikePause is the time between connections while a broker hangs up on single messages. Each costs one, and the others wait meanwhile.
const strikePause = 20 * time.Millisecond

func (b *mqttBridge) connectAndRun(ctx context.Context, a *Attempt, afterStrike bool) error {
	remote, err := b.openRemote(ctx, a, mqttlink.Options{StateTopic: b.MQTT.RemoteStateTopic})
	if err != nil {
		return err
	}
	b.madeRemote.CompareAndSwap(false, !remote.Resumed)
	for _, c := range a.supervisor.cfg.Broker.Connections() {
		if c.VHost() == a.job.host && c.User().Peer == remote.Address() {
			return errors.New("the URI leads to this very virtual host, so messages would circle")
		}
	}
	in, err := b.inward(ctx, a, remote)
	if err != nil {
		return err
	}
	out, err := b.outward(ctx, a)
	if err != nil {
		return err
	}
	local, err := b.openLocal(ctx, a, mqttlink.Options{Window: remote.Window, StateTopic: b.MQTT.LocalStateTopic})
	if err != nil {
		return err
	}
	// The retained messages go to a broker that has never had them. After a strike it has just been offered them.
	remote.Resumed, b.isNew = remote.Resumed && !b.isNew || afterStrike, false
	if err := cmp.Or(remote.Announce(), local.Announce()); err != nil {
		return err
	}
	return mqttlink.Run(ctx, local, remote, out, in, a.Meter())
}

// outward logs the local session's filters, and describes the way to the other broker.
func (b *mqttBridge) outward(ctx context.Context, a *Attempt) (d mqttlink.Direction, err error) {
	d = mqttlink.Direction{Rules: b.MQTT.Out, Suspects: &b.suspects.out}
	d.Unsubscribed = func() { a.keepFilters(Source, b.MQTT.Out) }
	d.SetAside = func(m mqtt.Publish, _ string, cause error) error {
		return a.setAsideMQTT(ctx, m, aside.Note{Cause: cause.Error(), Queue: b.queues.of(m.Topic), Exchange: a.supervisor.cfg.Broker.Control().TopicExchange()})
	}
	d.Stored, err = a.supervisor.changeFilters(a.job, Source, func(f *sessionFilters) { f.add(b.MQTT.Out) })
	return d, err
}

// inward logs the remote session's filters, and describes the way from the other broker.
func (b *mqttBridge) inward(ctx context.Context, a *Attempt, remote *mqttlink.End) (d mqttlink.Direction, err error) {
	d = mqttlink.Direction{Rules: b.MQTT.In, Suspects: &b.suspects.in}
	d.Unsubscribed = func() {
		if len(b.Destination.URIs) == 1 { // an alternative may have a session of its own
			a.keepFilters(Destination, b.MQTT.In)
		}
	}
	d.SetAside = func(m mqtt.Publish, mapped string, cause error) error {
		control, note := a.supervisor.cfg.Broker.Control(), aside.Note{Cause: cause.Error()}
		if err := access.NewCache(control, a.owner.In(a.job.VHost)).Check(access.Write, access.Exchange(control.TopicExchange())); err != nil {
			return err // no message could cross, so all wait at the source
		}
		if mapped != "" {
			m.Topic, note.Exchange = []byte(mapped), control.TopicExchange()
		}
		return a.setAsideMQTT(ctx, m, note)
	}
	d.Stored, err = a.supervisor.changeFilters(a.job, Destination, func(f *sessionFilters) {
		session := remote.URI().Address() + " " + b.MQTT.ClientID
		if f.Session == session && !remote.Resumed && slices.ContainsFunc(b.MQTT.In, func(r spec.TopicRule) bool { return r.QoS > 0 }) {
			a.Warn(fmt.Sprintf("%s has not kept the bridge's session, so messages that were published there meanwhile are missing", remote.URI()))
		}
		f.Session = session
		f.add(b.MQTT.In)
	})
	return d, err
}

// setAsideMQTT stores a message in the form that a retry turns into the same MQTT message.
func (a *Attempt) setAsideMQTT(ctx context.Context, m mqtt.Publish, note aside.Note) error {
	if len(m.Topic) > topicfilter.MaxLength { // no routing key can hold it, so the operator must choose a destination
		m.Properties = slices.Clip(m.Properties).AppendPair([]byte("x-original-topic"), m.Topic[:min(len(m.Topic), math.MaxUint16)])
		m.Topic, note.Exchange = nil, ""
	}
	terms := message.MQTT{QoS: m.QoS, Retain: m.Retain, Topic: m.Topic, Properties: m.Properties}
	var stored message.Message
	if err := terms.Message(&stored, note.Exchange, m.Payload, 0, ""); err != nil {
		return err
	}
	note.Key = string(stored.Keys.RoutingKey())
	return a.SetAside(ctx, &forward.Message{Keys: stored.Keys, Header: message.ForBroker(stored.Header.Raw, stored.Flags), Body: m.Payload}, note)
}

// keepMessages subscribes at this broker, so that messages wait even if the other has never been reached.
func (b *mqttBridge) keepMessages(ctx context.Context, a *Attempt) error {
	if b.subscribed {
		return nil
	}
	if _, err := b.outward(ctx, a); err != nil {
		return err
	}
	local, err := b.openLocal(ctx, a, mqttlink.Options{Window: 1, StateTopic: b.MQTT.LocalStateTopic}) // its will says that the bridge is down
	if err == nil {
		b.isNew, err = b.isNew || !local.Resumed, local.SubscribeAndClose(b.MQTT.Out)
	}
	b.subscribed = err == nil
	return err
}

func (b *mqttBridge) openLocal(ctx context.Context, a *Attempt, o mqttlink.Options) (*mqttlink.End, error) {
	o.URI, o.ClientID = spec.LocalMQTT(a.job.VHost), a.job.clientID()
	end, err := mqttlink.Open(ctx, o, func() (net.Conn, error) { return a.Connect(ctx, Source, o.URI) })
	return end, at(o.URI, err)
}

func (b *mqttBridge) openRemote(ctx context.Context, a *Attempt, o mqttlink.Options) (*mqttlink.End, error) {
	return tryEach(ctx, b.Destination.URIs, func(u spec.URI) (*mqttlink.End, error) {
		o.URI, o.ClientID, o.MQTTPeer, o.MayEcho = u, b.MQTT.ClientID, b.MQTT.MQTTPeer, b.MQTT.MayEcho()
		end, err := mqttlink.Open(ctx, o, func() (net.Conn, error) { return a.Connect(ctx, Destination, u) })
		return end, at(u, err)
	})
}

// Retire implements [Retirer]. It ends both sessions.
func (b *mqttBridge) Retire(ctx context.Context, a *Attempt) error {
	_ = b.endLocalSession(ctx, a) // finish tries again, with all rights
	_, err := b.openRemote(ctx, a, mqttlink.Options{Discard: true})
	return err
}

func (b *mqttBridge) endLocalSession(ctx context.Context, a *Attempt) (err error) {
	if a.supervisor.cfg.Broker.VHost(a.job.VHost) != nil {
		_, err = b.openLocal(ctx, a, mqttlink.Options{Discard: true})
	}
	return err
}

// finish ends the local session of a deleted bridge as the operator, because the owner may be gone.
func (b *mqttBridge) finish(r *runner, plan Plan) {
	plan.Owner = access.SavedLogin{}
	j := r.newJob(&plan)
	j.store(filtersKey(j.Key, Source), nil)
	j.store(filtersKey(j.Key, Destination), nil)
	if err := r.cleanUp(r.supervisor.serving, j, b.endLocalSession); err != nil {
		j.log.logger.Warn("cannot end the session of a deleted bridge", "client", plan.clientID(), "error", err)
	}
}

// handOver tells the next link, if it is an MQTT bridge too, which subscriptions the sessions may have.
// An earlier version has not logged them.
func (b *mqttBridge) handOver(r *runner, _, next *job) {
	if successor, ok := next.Link.(*mqttBridge); ok && successor != b {
		successor.isNew = b.isNew
		for side, rules := range map[Side][]spec.TopicRule{Source: b.MQTT.Out, Destination: b.MQTT.In} {
			_, _ = r.supervisor.changeFilters(next, side, func(f *sessionFilters) { f.add(rules) }) // the link reports a failing log
		}
	}
}

// Sources implements [Leaver].
func (b *mqttBridge) Sources() []spec.URI { return b.Destination.URIs[:1] }

// Save implements [Leaver].
func (b *mqttBridge) Save() Saved { return Saved{Value: []byte(b.value)} }

// Leaves implements [Leaver].
func (b *mqttBridge) Leaves(next Link) []spec.URI {
	switch next := next.(type) {
	case *shovel:
		return b.Sources()
	case *mqttBridge:
		if next.MQTT.ClientID != b.MQTT.ClientID {
			return b.Sources()
		}
		return spec.Without(b.Sources(), next.Destination.URIs)
	}
	return nil
}

// Leave implements [Leaver].
func (b *mqttBridge) Leave(ctx context.Context, a *Attempt, _ spec.URI, next *Attempt) error {
	var successor *mqttBridge
	if next != nil {
		successor, _ = next.Link().(*mqttBridge)
	}
	if successor == nil {
		return b.Retire(ctx, a)
	}
	if successor.MQTT.ClientID == b.MQTT.ClientID && !successor.madeRemote.Load() {
		return nil // both addresses may lead to one broker
	}
	remote, err := b.openRemote(ctx, a, mqttlink.Options{})
	if err != nil {
		return err
	}
	return remote.Abandon(b.MQTT.In)
}
