package server

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
)

// AMQP1Config holds the settings that only AMQP 1.0 has. It shares its ports and all other settings with AMQP 0-9-1.
type AMQP1Config struct {
	// MaxSessions limits the sessions of a connection, and MaxLinks the links of a session. The defaults are 2,047 and 1,024.
	MaxSessions, MaxLinks int
	// LinkCredit is the credit that a publisher gets, in messages; the default is 2,000. IncomingWindow is the window of a session, in
	// frames; the default is 2,048.
	LinkCredit, IncomingWindow int
	// MaxFrameSize is the largest frame accepted, in bytes; the default is 128 KiB.
	MaxFrameSize int64
	// TransactionTimeout is how long a transaction may stay open; zero means no limit.
	TransactionTimeout time.Duration
	// NoAnonymous turns the mechanism ANONYMOUS off. Otherwise it logs in with AnonymousUser and AnonymousPassword, which both default
	// to guest.
	NoAnonymous                      bool
	AnonymousUser, AnonymousPassword string
	// DurableDefault treats a message as durable unless its header says otherwise, as RabbitMQ 4.0 and 4.1 do.
	DurableDefault bool
	// NoV1Addresses refuses bare names, and so JMS, and the addresses of RabbitMQ 3. NoAutoCreate accepts them, but creates no queue
	// for them.
	NoV1Addresses, NoAutoCreate bool
	// AdvertisePrefixes sends the connection properties queue-prefix and topic-prefix.
	AdvertisePrefixes bool
	// OmitSections hides the headers x-amqp-1.0-… from AMQP 0-9-1 consumers.
	OmitSections bool
}

// The range of AMQP1Config.MaxFrameSize.
const (
	minAMQP1Frame = 8 << 10 // what a client may send before open (A1-FRAME-03)
	maxAMQP1Frame = 1 << 20
)

// Validate reports all errors together.
func (c AMQP1Config) Validate() error {
	var faults []error
	for _, s := range []struct {
		flag           string
		n, least, most int64
	}{
		{"max-sessions", int64(c.MaxSessions), 1, math.MaxUint16},
		{"max-links", int64(c.MaxLinks), 1, math.MaxInt32},
		{"link-credit", int64(c.LinkCredit), 1, math.MaxInt32}, // serial numbers compare only within half of their range
		{"incoming-window", int64(c.IncomingWindow), 1, math.MaxInt32},
		{"max-frame-size", c.MaxFrameSize, minAMQP1Frame, maxAMQP1Frame},
	} {
		if s.n != 0 && (s.n < s.least || s.n > s.most) {
			faults = append(faults, fmt.Errorf("--amqp1-%s %d is not between %d and %d", s.flag, s.n, s.least, s.most))
		}
	}
	if c.TransactionTimeout < 0 {
		faults = append(faults, fmt.Errorf("--amqp1-transaction-timeout %v is negative", c.TransactionTimeout))
	}
	return errors.Join(faults...)
}

// anonymous returns the credentials of the mechanism ANONYMOUS. They are empty if it is off.
func (c AMQP1Config) anonymous() access.Credentials {
	if c.NoAnonymous {
		return access.Credentials{}
	}
	return access.Credentials{Name: cmp.Or(c.AnonymousUser, "guest"), Password: cmp.Or(c.AnonymousPassword, "guest")}
}

// amqp1SASL returns the login mechanisms of AMQP 1.0, strongest first (A1-SASL-01).
func (c Config) amqp1SASL() access.SASL {
	s := c.saslWithout(access.AMQPlain)
	order := []access.Mechanism{access.External, access.Plain, access.AMQPlain, access.Anonymous}
	slices.SortFunc(s.Mechanisms, func(a, b access.Mechanism) int { return slices.Index(order, a) - slices.Index(order, b) })
	return s
}

// amqp1 returns the settings of AMQP 1.0 connections.
func (c Config) amqp1() amqp1.Config {
	a := &c.AMQP1
	cfg := amqp1.Config{
		SessionMax: a.MaxSessions, LinkMax: a.MaxLinks, LinkCredit: uint32(a.LinkCredit), IncomingWindow: uint32(a.IncomingWindow),
		FrameMax: uint32(a.MaxFrameSize), Heartbeat: c.Heartbeat, TransactionTimeout: a.TransactionTimeout,
		MaxMessageSize: uint64(c.MaxMessageSize), SASL: c.amqp1SASL(), VHost: c.First.access().VHost.Name, Version: c.Version,
		Nodes:          node.Config{NoV1Addresses: a.NoV1Addresses, NoAutoCreate: a.NoAutoCreate},
		DurableDefault: a.DurableDefault, OmitSections: a.OmitSections, AdvertisePrefixes: a.AdvertisePrefixes,
	}
	if c.NoHeartbeat {
		cfg.Heartbeat = -1
	}
	return cfg.WithDefaults()
}
