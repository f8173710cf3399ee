package main

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/server"
)

// amqp1Flags receives the flags of AMQP 1.0.
type amqp1Flags struct {
	cfg server.AMQP1Config
	// These are on by default, so server.AMQP1Config has their opposites.
	v1Addresses, autoCreate, sections bool
}

func (f *amqp1Flags) declare(flags *pflag.FlagSet) {
	c := &f.cfg
	flags.StringVar(&c.AnonymousUser, "amqp1-anonymous-user", "guest", "`user` that AMQP 1.0 clients without credentials log in as, or none")
	flags.StringVar(&c.AnonymousPassword, "amqp1-anonymous-pass", "guest", "`password` of --amqp1-anonymous-user")
	flags.IntVar(&c.MaxSessions, "amqp1-max-sessions", 2047, "maximum sessions per AMQP 1.0 connection")
	flags.IntVar(&c.MaxLinks, "amqp1-max-links", 1024, "maximum links per AMQP 1.0 session")
	flags.IntVar(&c.LinkCredit, "amqp1-link-credit", 2000, "link credit granted to an AMQP 1.0 publisher, in messages")
	flags.IntVar(&c.IncomingWindow, "amqp1-incoming-window", 2048, "incoming window of an AMQP 1.0 session, in frames")
	flags.Var(sizeVar(&c.MaxFrameSize, 128<<10), "amqp1-max-frame-size", "largest AMQP 1.0 frame accepted, 8KiB to 1MiB")
	flags.DurationVar(&c.TransactionTimeout, "amqp1-transaction-timeout", 0, "roll back an AMQP 1.0 transaction that stays open for this long; 0 means no limit")
	flags.BoolVar(&c.DurableDefault, "amqp1-durable-default", false, "treat AMQP 1.0 messages as durable unless their header says otherwise, as RabbitMQ 4.0 and 4.1 do")
	flags.BoolVar(&f.v1Addresses, "amqp1-address-v1", true, "accept bare names and RabbitMQ 3's addresses; JMS needs them")
	flags.BoolVar(&f.autoCreate, "amqp1-auto-create-queues", true, "create a missing queue when a link attaches to its bare name or to /queue/NAME")
	flags.BoolVar(&c.AdvertisePrefixes, "amqp1-advertise-prefixes", false, "send the connection properties queue-prefix and topic-prefix, from which JMS clients build addresses")
	flags.BoolVar(&f.sections, "amqp1-sections-in-headers", true, "give AMQP 0-9-1 consumers what they would lose of an AMQP 1.0 message, in headers x-amqp-1.0-…")
}

// config returns the settings, and an error for each limit of 0, which would silently select the default.
func (f *amqp1Flags) config(flags *pflag.FlagSet) (c server.AMQP1Config, faults []error) {
	c = f.cfg
	c.NoAnonymous = c.AnonymousUser == "none" || c.AnonymousUser == ""
	c.NoV1Addresses, c.NoAutoCreate, c.OmitSections = !f.v1Addresses, !f.autoCreate, !f.sections
	for _, limit := range []struct {
		flag string
		zero bool
	}{
		{"amqp1-max-sessions", c.MaxSessions == 0},
		{"amqp1-max-links", c.MaxLinks == 0},
		{"amqp1-link-credit", c.LinkCredit == 0},
		{"amqp1-incoming-window", c.IncomingWindow == 0},
		{"amqp1-max-frame-size", c.MaxFrameSize == 0},
	} {
		if limit.zero {
			faults = append(faults, fmt.Errorf("--%s must not be 0; the default is %s", limit.flag, flags.Lookup(limit.flag).DefValue))
		}
	}
	return c, faults
}
