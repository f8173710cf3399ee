package mqtt

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
	"unique"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
	"github.com/millrace-mq/millrace/wal"
)

// maxClientID is the length of the longest client identifier that fits in queue names and client state keys.
const maxClientID = 233

// maxAnnouncedPacket is the largest Maximum Packet Size that all clients accept. Paho for Python rejects a CONNACK with more.
const maxAnnouncedPacket = 1<<28 - 1

// first handles the first packet, which must be a CONNECT; n is 0 if the packet is incomplete.
func (c *conn) first(data []byte) (n int, err error) {
	c.version = mqtt.V311 // until it is known
	if data[0] != byte(mqtt.CONNECT)<<4 {
		c.Logger().Warn("client does not speak MQTT", "begins", fmt.Sprintf("%.8q", data[:min(len(data), 8)]))
		return 0, frontend.ErrEnd
	}
	p, n, err := mqtt.ParsePacket(data, c.version, c.server.cfg.MaxFirstPacket)
	if n == 0 || err != nil {
		return n, c.refuseMalformed(err)
	}
	packet, err := mqtt.ParseConnect(p)
	if level, ok := errors.AsType[*mqtt.UnsupportedLevel](err); ok {
		if level.Modern {
			c.version = mqtt.V5
		}
		return 0, c.refuse(mqtt.UnsupportedVersion, err.Error())
	}
	c.version = cmp.Or(packet.Version, c.version)
	if err != nil {
		return 0, c.refuseMalformed(err)
	}
	return n, c.connect(&packet)
}

// refuseMalformed handles a malformed CONNECT. Only MQTT 5.0 has a reason code for it; other clients get no reply.
func (c *conn) refuseMalformed(err error) error {
	if err == nil {
		return nil
	}
	if fault, ok := errors.AsType[*mqtt.Error](err); ok && fault != mqtt.ErrNotMQTT && c.version == mqtt.V5 {
		return c.refuse(fault.Code, fault.Text)
	}
	c.Logger().Warn("malformed CONNECT", "error", err)
	return frontend.ErrEnd
}

// refuse replies to a CONNECT with an error code and ends the connection.
func (c *conn) refuse(code mqtt.ReasonCode, text string) error {
	return c.refuseFor(code, refusal.Errorf(refusal.NotAllowed, "%s", text))
}

// refuseFor is refuse for an error that may be internal.
func (c *conn) refuseFor(code mqtt.ReasonCode, err error) error {
	text := c.textFor(err)
	if s := c.server; s.termEnding() || s.cfg.Clustered && !s.broker.Leads() {
		// The next leader may decide otherwise, and many clients give up after any other code.
		code, text = mqtt.ServerUnavailable, "the leader is changing"
	} else {
		c.Logger().Warn("connection refused", "code", code.String(), "error", err)
	}
	answer := mqtt.Connack{Code: code}
	if c.version == mqtt.V5 && code != mqtt.UnsupportedVersion { // a client of an unknown version may misread properties
		answer.Properties = c.reasonString(text, 0)
	}
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendConnack(dst, c.version, &answer) })
	return errRefused
}

// connect handles a CONNECT. The first check that fails determines the reply. An existing session is not touched until
// all checks have passed.
func (c *conn) connect(p *mqtt.Connect) error {
	firstProperty, _ := p.Properties.Text(mqtt.UserProperty)
	c.bridge = p.Bridge || string(firstProperty) == topicfilter.BridgeProperty
	if size, ok := p.Properties.Number(mqtt.MaximumPacketSize); ok {
		c.maxPacketSize = min(size, mqtt.MaxPacket)
	}
	if method, ok := p.Properties.Text(mqtt.AuthenticationMethod); ok && string(method) != sensor.WakeMethod {
		return c.refuse(mqtt.BadAuthenticationMethod, "enhanced authentication is not supported")
	}
	id, made := string(p.ClientID), false
	if id == "" {
		if c.version == mqtt.V31 || c.version == mqtt.V311 && !p.Clean {
			return c.refuse(mqtt.ClientIDNotValid, "an empty client ID requires a clean session")
		}
		id, made = "auto-"+topology.RandomName(), true
	}
	if len(id) > maxClientID {
		return c.refuse(mqtt.ClientIDNotValid, fmt.Sprintf("the client ID is %d bytes long; the maximum is %d", len(id), maxClientID))
	}
	if !c.clientIDAllowed(id) {
		return c.refuse(mqtt.ClientIDNotValid, "the client ID does not match the certificate")
	}
	if p.Will != nil && (!message.ValidTopic(p.Will.Topic) || len(p.Will.Topic) > maxTopic || reserved(p.Will.Topic)) {
		if c.version != mqtt.V5 {
			c.Logger().Warn("invalid will topic", "topic", string(p.Will.Topic))
			return frontend.ErrEnd
		}
		return c.refuse(mqtt.TopicNameInvalid, "invalid will topic")
	}
	facts := c.Facts()
	facts.ClientID, facts.Heartbeat = id, time.Duration(c.grantedKeepAlive(p))*time.Second
	with, vhost, err := c.server.cfg.credentials(&c.Conn, p)
	with.Protocol, with.VHost, with.ClientID = "mqtt", vhost, id
	login, err := c.Login(with, err)
	if errors.Is(err, frontend.ErrLoginRefused) {
		if c.server.cfg.MosquittoLogins {
			return c.refuse(mqtt.NotAuthorized, err.Error())
		}
		return c.refuse(mqtt.BadUserNameOrPassword, err.Error())
	} else if errors.Is(err, access.ErrUnavailable) {
		return c.refuse(mqtt.ServerUnavailable, err.Error())
	} else if err != nil {
		return c.refuseFor(mqtt.ServerUnavailable, err)
	}
	facts.Protocol, facts.ChannelMax = unique.Make("MQTT "+strings.ReplaceAll(c.version.String(), ".", "-")).Value(), 1
	if err := c.Connect(login, id, vhost, c); err != nil {
		return c.refuseFor(c.server.vhostErrorCode(vhost, err), err)
	}
	if name := c.Client.VHost().Name; name != vhost {
		return c.refuseRegistered(mqtt.BadUserNameOrPassword, refusal.Errorf(refusal.NotAllowed, "'%s' is a shard; MQTT clients must use vhost '%s'", vhost, name))
	}
	return c.openWithinLimit(p, id, made, login.Save())
}

// openWithinLimit calls open unless too many clients are connected. A client that gets a session is counted until endSession.
func (c *conn) openWithinLimit(p *mqtt.Connect, id string, made bool, login access.SavedLogin) (err error) {
	if n, limit := c.server.clients.Add(1), int64(c.server.cfg.MaxConnections); limit > 0 && n > limit {
		err = c.refuseRegistered(mqtt.QuotaExceeded, refusal.Errorf(refusal.NotAllowed, "the limit of %d MQTT connections is reached", limit))
	} else {
		err = c.open(p, id, made, login)
	}
	if c.session == nil {
		c.server.clients.Add(-1)
	}
	return err
}

// begin opens the channel for publishing and subscribing on first use. Many clients never need it.
func (c *conn) begin() (err error) {
	if c.channel != nil {
		return nil
	}
	if c.channel, err = c.Client.OpenSession(1); err == nil {
		err = c.channel.SelectConfirms()
	}
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		c.channel = nil
		return mqtt.Errorf(mqtt.QuotaExceeded, "%s", refused.Text)
	}
	return err
}

// endChannel releases the channel's resources.
func (c *conn) endChannel() {
	if c.channel != nil {
		c.channel.Close()
	}
}

// refuseRegistered refuses a client that is already registered with the broker.
func (c *conn) refuseRegistered(code mqtt.ReasonCode, err error) error {
	c.endChannel()
	c.Client.Close()
	c.Client.Gone()
	c.Client = nil
	return c.refuseFor(code, err)
}

// vhostErrorCode returns the reason code for a failure to access a virtual host.
func (s *Server) vhostErrorCode(vhost string, err error) mqtt.ReasonCode {
	_, exists := s.broker.Access().VHost(vhost)
	switch refused, ok := errors.AsType[*refusal.Error](err); {
	case !ok:
		return mqtt.ServerUnavailable
	case refused.Limit:
		return mqtt.QuotaExceeded
	case !exists:
		return mqtt.BadUserNameOrPassword
	}
	return mqtt.NotAuthorized
}

// open attaches the client to its session and sends CONNACK.
func (c *conn) open(p *mqtt.Connect, id string, made bool, login access.SavedLogin) error {
	cfg, vh := &c.server.cfg, c.Client.VHost()
	if err := c.awaitLoad(); err != nil {
		return c.refuseRegistered(mqtt.ServerUnavailable, refusal.Errorf(refusal.Precondition, "sessions are not loaded yet"))
	}
	if !c.server.hasTopicExchange(vh) {
		return c.refuseRegistered(mqtt.ImplementationError, refusal.Errorf(refusal.Precondition, "virtual host '%s' has no topic exchange '%s'", vh.Name, cfg.Exchange))
	}
	sensorState, err := sensorLink{c}.requested(p, id)
	if err != nil {
		return c.refuseRegistered(mqtt.ImplementationError, err)
	}
	asked, expiry := c.expiry(p)
	c.stored = expiry > 0
	var lastWill *will
	if p.Will != nil {
		lastWill = newWill(p.Will, login)
	}
	if err := c.checkSession(id, expiry, lastWill); err != nil {
		return c.refuseRegistered(mqtt.QuotaExceeded, err)
	}
	one, refused, err := c.enterIfAllowed(id, p.Clean)
	if refused != nil {
		return c.refuseRegistered(mqtt.NotAuthorized, refused)
	}
	if err != nil {
		return c.refuseRegistered(mqtt.ServerUnavailable, frontend.ErrShutdown)
	}
	if one.will != nil && one.will.owner.Identity != login.Identity {
		one.releaseWill() // another user does not count as the client's return
	}
	if lastWill != nil {
		lastWill.renewed = one.will != nil
	}
	wasStored, slept := one.stored, one.lostAt() != 0
	present, err := c.takeSession(one, p.Clean)
	if err != nil {
		c.server.release(one, err)
		c.session = nil
		return c.refuseRegistered(mqtt.ServerUnavailable, err)
	}
	if !present { // the client discards its packet identifiers
		one.staleIDs = nil
	}
	one.sensor.Store(sensorState)
	if err = c.storeConnect(expiry, lastWill); err == nil {
		c.cancelEqualWill(wasStored)
	}
	// CONNACK promises the will, the session, and the end of the one before. An earlier connection may have changed the session without
	// waiting for the sync, so this wait also justifies the packets that resume resends and the acks that resendAck repeats.
	// In a cluster every CONNACK waits: the next leader must not bring back a will or a session that an earlier connection has ended.
	if err == nil && (wasStored || present || one.stored || cfg.Clustered) {
		err = c.server.broker.AwaitAllSafe()
	}
	if err == nil {
		err = c.repairGroups()
	}
	if err != nil {
		one.will = nil // the connection is not accepted
		if c.server.termEnding() {
			return c.refuseFor(mqtt.ServerUnavailable, err)
		}
		return err
	}
	lastWill.noteArrival()
	if cfg.SkipOfflineQoS0 && present && !slept {
		one.missedTo = c.server.broker.Synced() // the wait above has covered all earlier records
	}
	c.delayAfterTakeovers()
	c.server.connections.Add(1)
	answer := mqtt.Connack{SessionPresent: present}
	if c.version == mqtt.V5 {
		c.negotiate(p, &answer, id, made, asked)
	} else {
		c.out.mu.quota = cfg.Prefetch
	}
	c.keepAlive = c.Facts().Heartbeat * 3 / 2
	c.out.add(c, func(dst []byte) []byte { return mqtt.AppendConnack(dst, c.version, &answer) })
	c.lastInput = c.server.broker.Now() // the login may have taken a while
	c.SetReadDeadline(c.nextCheck())
	c.Logger().Debug("connection open", "version", c.version.String(), "session present", present)
	return c.resume()
}

// expiry returns the requested and the granted session expiry, in seconds.
func (c *conn) expiry(p *mqtt.Connect) (asked, granted uint32) {
	if c.version == mqtt.V5 {
		asked, _ = p.Properties.Number(mqtt.SessionExpiry)
	} else if !p.Clean {
		asked = NeverExpires
	}
	if c.BridgeHost() != "" { // its messages wait however long the link is down
		return asked, asked
	}
	return asked, min(asked, c.server.cfg.MaxSessionExpiry)
}

// grantedKeepAlive returns the keep-alive in seconds. Only MQTT 5.0 lets the server lower it.
func (c *conn) grantedKeepAlive(p *mqtt.Connect) uint16 {
	if most := uint16(c.server.cfg.MaxKeepAlive / time.Second); c.version == mqtt.V5 && most > 0 && (p.KeepAlive == 0 || p.KeepAlive > most) {
		return most
	}
	return p.KeepAlive
}

// negotiate reads the limits of an MQTT 5.0 client and adds the server's limits to the CONNACK.
func (c *conn) negotiate(p *mqtt.Connect, answer *mqtt.Connack, id string, made bool, asked uint32) {
	cfg := &c.server.cfg
	quota := cfg.Prefetch
	for one := range p.Properties.All() {
		switch one.ID {
		case mqtt.ReceiveMaximum:
			quota = min(quota, int(one.Number))
		case mqtt.TopicAliasMaximum:
			if most := min(int(one.Number), cfg.TopicAliases); most > 0 {
				c.named = &topicAliases{most: most}
			}
		case mqtt.RequestProblemInfo:
			c.wantsReasons = one.Number == 1
		}
	}
	c.out.mu.quota = quota
	a := &answer.Properties
	if c.session.expiry != asked {
		*a = a.AppendNumber(mqtt.SessionExpiry, c.session.expiry)
	}
	*a = a.AppendNumber(mqtt.ReceiveMaximum, uint32(cfg.ReceiveMaximum)).AppendNumber(mqtt.MaximumPacketSize, uint32(min(cfg.MaxPacket, maxAnnouncedPacket)))
	if cfg.TopicAliases > 0 {
		*a = a.AppendNumber(mqtt.TopicAliasMaximum, uint32(cfg.TopicAliases))
	}
	if granted := c.grantedKeepAlive(p); granted != p.KeepAlive {
		*a = a.AppendNumber(mqtt.ServerKeepAlive, uint32(granted))
	}
	if state := c.session.sensor.Load(); state != nil {
		*a = state.AppendTo(*a)
	}
	if made {
		*a = a.AppendText(mqtt.AssignedClientID, []byte(id))
	}
	if wanted, _ := p.Properties.Number(mqtt.RequestResponseInfo); wanted == 1 && cfg.ResponsePrefix != "" {
		// A client identifier may contain wildcards, or be too long for a topic.
		if prefix := []byte(cfg.ResponsePrefix + id + "/"); len(prefix) < maxTopic && message.ValidTopic(prefix) && c.hasRoom(len(*a)+len(prefix)) {
			*a = a.AppendText(mqtt.ResponseInfo, prefix)
		}
	}
}

// takeSession gives the connection a session that it has just entered, and ends that first unless it can continue. present reports
// whether it does.
func (c *conn) takeSession(one *session, clean bool) (present bool, err error) {
	review := func() error { return c.server.reviewOrDropWill(one, access.Author{}) }
	if err := review(); err != nil {
		return false, err
	}
	if one.expiry > 0 && (clean || one.suspended) {
		one.expiry = 0
		if err := review(); err != nil {
			return false, err
		}
	}
	c.session = one
	c.loadSubscriptions()
	if one.adopted && one.subscriptions.own() == 0 {
		// The queue has no bindings, so the client must subscribe. It starts a new session, which adopts the queue in turn.
		one.expiry, one.durable = 0, false
		return false, review()
	}
	return one.expiry > 0, nil
}

// storeConnect logs that the client is connected, with the expiry and the will that it asks for. That cancels any earlier will.
func (c *conn) storeConnect(expiry uint32, w *will) error {
	s := c.session
	s.expiry, s.leftAt, s.adopted, s.will, s.dirty = expiry, 0, false, w, true
	s.recount()
	c.server.trackWill(s)
	c.noteInput()
	var unneeded []broker.StateChange
	if expiry == 0 { // from now on its packet identifiers are freed only in memory
		unneeded = append(s.forgetPackets(schema.MQTTReceived, s.received), s.forgetPackets(schema.MQTTReleased, s.released)...)
	}
	return c.withRoom(func() error { return s.store(unneeded...) })
}

// withRoom calls a function that writes to the log, and repeats it while the disk is full.
func (c *conn) withRoom(write func() error) error {
	err := write()
	if errors.Is(err, wal.ErrFull) {
		if err = c.AwaitRoom(write); len(c.deferred) == 0 {
			c.SetBlocked(0)
		}
		c.lastInput = c.server.broker.Now()
	}
	return err
}

// endSession releases the connection's resources and its session. cutOff says that the end of the term has closed the connection. The
// session's record then stays as it is, and the next leader finds it as after a crash.
// interrupted says that the relaying node has ended the connection, so the will gets the same grace as after a change of leader.
func (c *conn) endSession(cutOff, interrupted bool) {
	c.server.clients.Add(-1)
	s := c.session
	s.leftAt, s.dirty = c.server.broker.Now(), true
	c.out.wait() // the writer may still be sending the last packets
	c.leaveSys()
	c.keepUnfinished()
	if !cutOff && !interrupted {
		c.noteUnheldLeave()
	}
	switch {
	case cutOff, s.will == nil:
	case interrupted:
		s.holdWill(true, s.leftAt, max(0, c.server.cfg.WillGrace.Milliseconds()))
	case s.willAt() <= s.leftAt || c.replacedByCleanStart() && s.lostAt() == 0:
		c.publishOwnWill()
	}
	c.releaseStaged()
	c.endChannel()
	c.Client.Close()
	c.Client.Gone()
	s.subscriptions.keep(func(sub *subscription) bool { return sub.group != "" })
	if !s.durable {
		s.queue = "" // it went with the connection
	}
	var failed error
	if !cutOff {
		failed = c.server.review(s)
	}
	c.server.release(s, failed)
}

// replacedByCleanStart reports whether the client has reconnected and asked for a new session.
func (c *conn) replacedByCleanStart() bool {
	why, ok := errors.AsType[*ending](c.Interrupted())
	return ok && why.fresh
}
