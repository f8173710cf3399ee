package server

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// FirstStart describes a new data folder. Its first user is an administrator with full access to one virtual host.
type FirstStart struct {
	User, Password, VHost string
	// ClusterName is what the broker or cluster is called. The default is random, because federation tells brokers apart by their names.
	ClusterName string
}

// Limits apply to the whole broker. Zero means no limit.
type Limits struct {
	Connections         int
	Channels            int
	ConsumersPerChannel int
	Queues              int
	Exchanges           int
}

func (f FirstStart) clusterName() string {
	return cmp.Or(f.ClusterName, fmt.Sprintf("%s-%08x", access.DefaultClusterName, rand.Uint32()))
}

func (f FirstStart) access() access.FirstStart {
	first := access.DefaultFirstStart()
	first.User = cmp.Or(f.User, first.User)
	first.Password = cmp.Or(f.Password, first.Password)
	first.VHost.Name = cmp.Or(f.VHost, first.VHost.Name)
	return first
}

// loopbackUsers returns the users that may connect only from this machine.
func (c *Config) loopbackUsers() []string {
	if c.LoopbackUsers == nil {
		return access.DefaultLoopbackUsers()
	}
	return c.LoopbackUsers
}

// sasl lists the login mechanisms. EXTERNAL is offered only on ports that verify client certificates.
func (c Config) sasl() access.SASL {
	s := access.SASL{Certificate: c.certificateName(), Anonymous: c.AMQP1.anonymous()}
	for _, name := range c.Mechanisms {
		s.Mechanisms = append(s.Mechanisms, access.Mechanism(strings.ToUpper(name)))
	}
	if len(s.Mechanisms) == 0 {
		s.Mechanisms = []access.Mechanism{access.Plain, access.AMQPlain, access.External, access.Anonymous}
	}
	if c.AMQP1.NoAnonymous {
		s.Mechanisms = withoutMechanism(s.Mechanisms, access.Anonymous)
	}
	return s
}

// saslWithout is sasl for a protocol whose clients do not need one of the mechanisms.
func (c Config) saslWithout(unneeded access.Mechanism) access.SASL {
	s := c.sasl()
	s.Mechanisms = withoutMechanism(s.Mechanisms, unneeded)
	return s
}

// withoutMechanism removes a mechanism unless it is the only one, because an empty list would select the defaults.
func withoutMechanism(all []access.Mechanism, m access.Mechanism) []access.Mechanism {
	if others := slices.DeleteFunc(slices.Clone(all), func(one access.Mechanism) bool { return one == m }); len(others) > 0 {
		return others
	}
	return all
}

// certificateName says which field of a client certificate is the user name.
func (c Config) certificateName() access.CertificateName {
	return access.CertificateName{
		From: access.CertificateSource(c.CertificateName), Alternative: access.AlternativeName(c.CertificateSANType), Index: c.CertificateSANIndex,
	}
}

func (c Config) validateTLS() (err error) {
	if !c.UsesTLS() && c.TLS != (TLSConfig{}) {
		return errors.New("tls: certificates are set, but no TLS listen address; use --tls-listen, --mqtt-tls or --https")
	}
	if c.needsTLS() {
		err = c.TLS.Validate()
	}
	if err == nil && c.HTTPSListen != "" {
		err = c.httpsTLS().Validate()
	}
	return err
}

func (c Config) validateAccess() error {
	faults := []error{c.validateTLS(), c.sasl().Validate(), c.Logins.Validate()}
	for _, name := range c.LoopbackUsers {
		if name == "" || strings.TrimSpace(name) != name { // it would silently match no user
			faults = append(faults, fmt.Errorf("loopback user %q is not a user name: remove the extra comma or space", name))
		}
	}
	for _, limit := range []struct {
		of string
		n  int
	}{
		{"connections", c.Limits.Connections},
		{"channels", c.Limits.Channels},
		{"consumers per channel", c.Limits.ConsumersPerChannel},
		{"queues", c.Limits.Queues},
		{"exchanges", c.Limits.Exchanges},
	} {
		if limit.n < 0 {
			faults = append(faults, fmt.Errorf("limit of %s %d is negative", limit.of, limit.n))
		}
	}
	return errors.Join(faults...)
}
