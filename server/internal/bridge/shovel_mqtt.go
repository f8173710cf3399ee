package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/mqttlink"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// mqttBridge is the [Link] of a shovel with MQTT topics. Its messages wait in a session at each broker.
type mqttBridge struct {
	spec.Shovel
	value      string    // of its parameter
	subscribed bool      // the local session has its subscriptions
	isNew      bool      // this link has created that session, and has not run yet
	former     spec.MQTT // the rules of earlier settings, whose subscriptions may remain

	madeRemote atomic.Bool // this link has created the remote session, so no earlier link had that one
}

// clientID names the local session of an MQTT bridge.
func (k Key) clientID() string { return fmt.Sprintf("bridge-%.40s-%s", k.Name, k.ID()) }

// Run implements [Link].
func (b *mqttBridge) Run(ctx context.Context, a *Attempt) error {
	if err := b.keepMessages(ctx, a); err != nil {
		return err
	}
	remote, err := b.openRemote(ctx, a, false)
	if err != nil {
		return err
	}
	b.madeRemote.CompareAndSwap(false, !remote.Resumed)
	for _, c := range a.supervisor.cfg.Broker.Connections() {
		if c.VHost() == a.job.host && c.User().Peer == remote.Address() {
			return errors.New("the URI leads to this very virtual host, so messages would circle")
		}
	}
	local, err := b.openLocal(ctx, a, mqttlink.Options{Window: remote.Window})
	if err != nil {
		return err
	}
	if b.isNew {
		remote.Resumed, b.isNew = false, false // it has never had our retained messages
	}
	if err := cmp.Or(local.Unsubscribe(b.former.Out, b.MQTT.Out), remote.Unsubscribe(b.former.In, b.MQTT.In)); err != nil {
		return err
	}
	return mqttlink.Run(ctx, local, remote, b.MQTT, a.Meter())
}

// keepMessages subscribes at this broker, so that messages wait even if the other has never been reached.
func (b *mqttBridge) keepMessages(ctx context.Context, a *Attempt) error {
	if b.subscribed {
		return nil
	}
	local, err := b.openLocal(ctx, a, mqttlink.Options{Window: 1})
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

func (b *mqttBridge) openRemote(ctx context.Context, a *Attempt, discard bool) (*mqttlink.End, error) {
	return tryEach(ctx, b.Destination.URIs, func(u spec.URI) (*mqttlink.End, error) {
		o := mqttlink.Options{URI: u, ClientID: b.MQTT.ClientID, Discard: discard, Legacy: b.MQTT.Legacy, MayEcho: b.MQTT.MayEcho()}
		end, err := mqttlink.Open(ctx, o, func() (net.Conn, error) { return a.Connect(ctx, Destination, u) })
		return end, at(u, err)
	})
}

// Retire implements [Retirer]. It ends both sessions.
func (b *mqttBridge) Retire(ctx context.Context, a *Attempt) error {
	_ = b.endLocalSession(ctx, a) // finish tries again, with all rights
	_, err := b.openRemote(ctx, a, true)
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
	if err := r.cleanUp(r.supervisor.serving, j, b.endLocalSession); err != nil {
		j.log.logger.Warn("cannot end the session of a deleted bridge", "client", plan.clientID(), "error", err)
	}
}

// handOver tells the next link, if it is an MQTT bridge too, which subscriptions the sessions may have.
func (b *mqttBridge) handOver(_ *runner, _, next *job) {
	recent := func(now, before []spec.TopicRule) []spec.TopicRule {
		return slices.Concat(now, before[:min(len(before), maxFormerSources)])
	}
	if next, ok := next.Link.(*mqttBridge); ok && next != b {
		next.isNew, next.former = b.isNew, spec.MQTT{In: recent(b.MQTT.In, b.former.In), Out: recent(b.MQTT.Out, b.former.Out)}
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
	remote, err := b.openRemote(ctx, a, false)
	if err != nil {
		return err
	}
	return remote.Abandon(b.MQTT.In)
}
