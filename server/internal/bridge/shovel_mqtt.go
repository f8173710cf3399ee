package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/millrace-mq/millrace/server/internal/bridge/mqttlink"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// mqttBridge is the [Link] of a shovel with MQTT topics. Its messages wait in a session at each broker.
type mqttBridge struct {
	spec.Shovel
	value      string // of its parameter
	subscribed bool   // the local session has its subscriptions
	isNew      bool   // this link has created that session, and has not run yet
}

// Run implements [Link].
func (b *mqttBridge) Run(ctx context.Context, a *Attempt) error {
	if err := b.keepMessages(ctx, a); err != nil {
		return err
	}
	remote, err := b.openRemote(ctx, a, false)
	if err != nil {
		return err
	}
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
	o.URI, o.ClientID = spec.LocalMQTT(a.job.VHost), fmt.Sprintf("bridge-%.40s-%s", a.job.Name, a.job.ID())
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
func (b *mqttBridge) Retire(ctx context.Context, a *Attempt) (err error) {
	if a.supervisor.cfg.Broker.VHost(a.job.VHost) != nil {
		_, err = b.openLocal(ctx, a, mqttlink.Options{Discard: true})
	}
	_, remoteErr := b.openRemote(ctx, a, true)
	return cmp.Or(err, remoteErr)
}

// Sources implements [Leaver].
func (b *mqttBridge) Sources() []spec.URI { return b.Destination.URIs[:1] }

// Save implements [Leaver].
func (b *mqttBridge) Save() Saved { return Saved{Value: []byte(b.value)} }

// Leaves implements [Leaver]. Another address may be that of the same broker, whose session must then stay.
func (b *mqttBridge) Leaves(next Link) []spec.URI {
	if _, ok := next.(*shovel); ok {
		return b.Sources()
	}
	return nil
}

// Leave implements [Leaver].
func (b *mqttBridge) Leave(ctx context.Context, a *Attempt, _ spec.URI, _ *Attempt) error {
	return b.Retire(ctx, a)
}
