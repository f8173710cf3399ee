package brokertest

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// Site is one end of a bridge: a Millrace or a RabbitMQ with a management API. Its addresses stay the same across restarts.
// Subtests may kill and restart it; it runs until the test that started it ends.
type Site struct {
	Product         string // "Millrace" or "RabbitMQ"
	AMQP, TLS, HTTP string // host:port; TLS is "" for a site without an authority

	Millrace *Broker // the latest process, or nil for RabbitMQ

	rabbitMQ *RabbitMQ
	stream   string // RabbitMQ's port for the stream protocol
	owner    testing.TB
	flags    []string
}

// StartSite starts a Millrace in an empty folder. If the authority is not nil, it also serves TLS.
func StartSite(t *testing.T, a *Authority, flags ...string) *Site {
	t.Helper()
	NeedsProcess(t)
	s := &Site{Product: "Millrace", AMQP: FreeAddress(t, "127.0.0.1"), HTTP: FreeAddress(t, "127.0.0.1"), owner: t}
	s.flags = slices.Concat([]string{"--listen", s.AMQP, "--http", s.HTTP}, flags)
	if a != nil {
		s.TLS = FreeAddress(t, "127.0.0.1")
		cert, key := a.ServerFiles(t)
		s.flags = append(s.flags, "--tls-listen", s.TLS, "--tls-cert", cert, "--tls-key", key)
	}
	s.Millrace = Start(t, t.TempDir(), s.flags...)
	s.awaitAPI(t)
	return s
}

// StartRabbitMQSite starts the RabbitMQ in home with TLS and the plugins for shovels, federation and streams. More are further lines of its
// configuration.
func StartRabbitMQSite(t *testing.T, home string, a *Authority, more ...string) *Site {
	t.Helper()
	s := &Site{Product: "RabbitMQ", TLS: FreeAddress(t, "127.0.0.1"), stream: FreeAddress(t, "127.0.0.1"), owner: t}
	cert, key := a.ServerFiles(t)
	settings := fmt.Sprintf("listeners.ssl.1 = %s\nssl_options.certfile = %s\nssl_options.keyfile = %s\nssl_options.verify = verify_none\n", s.TLS, cert, key)
	settings += "stream.listeners.tcp.1 = " + s.stream + "\nstream.advertised_host = 127.0.0.1\n" + strings.Join(append(more, ""), "\n")
	s.rabbitMQ = StartRabbitMQWith(t, home, settings, "rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_federation_management", "rabbitmq_stream")
	s.AMQP, s.HTTP = s.rabbitMQ.Nodes[0].AMQP, s.rabbitMQ.API[len("http://"):]
	s.awaitAPI(t)
	return s
}

func (s *Site) awaitAPI(t testing.TB) {
	t.Helper()
	EventuallyWithin(t, 2*time.Minute, "the API of "+s.Product, func() bool { return s.Request("GET", "/api/overview", nil, nil) == nil })
}

// Kill sends SIGKILL and waits for the process to exit.
func (s *Site) Kill() { s.process().Kill() }

// Start starts a killed site again on its folder.
func (s *Site) Start(t testing.TB) {
	t.Helper()
	var err error
	if s.rabbitMQ != nil {
		err = s.rabbitMQ.StartNodes(context.Background())
	} else {
		var b *Broker
		if b, err = Launch(Binary(t), s.Millrace.Dir, s.flags...); b != nil {
			s.Millrace = b
			s.owner.Cleanup(func() { b.Finish(s.owner) })
		}
	}
	check(t, err)
	s.awaitAPI(t)
}

// PID returns the id of the broker's latest process.
func (s *Site) PID() int { return s.process().PID() }

func (s *Site) process() *proc.Process {
	if s.rabbitMQ != nil {
		return s.rabbitMQ.Nodes[0].Process
	}
	return s.Millrace.Process
}

// StreamAddress returns the address of the stream protocol's listener.
func (s *Site) StreamAddress(t testing.TB) string {
	if s.rabbitMQ != nil {
		return s.stream
	}
	return s.Millrace.StreamAddress(t)
}

// URL returns the URL with which guest connects to a virtual host.
func (s *Site) URL(vhost string) string {
	return "amqp://guest:guest@" + s.AMQP + "/" + url.PathEscape(vhost)
}

// Connect opens a connection to a virtual host. It is closed when the test ends.
func (s *Site) Connect(t testing.TB, vhost string) *Client {
	t.Helper()
	return (&Broker{URL: s.URL(vhost), isSite: true}).Connect(t)
}

// API returns a client that logs in to the management API as guest.
func (s *Site) API() apitest.Client { return apitest.Guest.At("http://" + s.HTTP) }

// Request calls the management API as guest. Body and reply are JSON, and may be nil. Any status but a success is an error.
func (s *Site) Request(method, path string, body, reply any) error {
	return s.API().Request(method, path, body, reply)
}

// Put sends a PUT request that must succeed.
func (s *Site) Put(t testing.TB, path string, body any) {
	t.Helper()
	if err := s.Request("PUT", path, body, nil); err != nil {
		t.Fatalf("%s: %v", s.Product, err)
	}
}

// AddVHost creates a virtual host in which guest may do everything. It is deleted when the test ends.
func (s *Site) AddVHost(t testing.TB, name string) {
	t.Helper()
	name = url.PathEscape(name)
	s.Put(t, "/api/vhosts/"+name, map[string]any{})
	s.Put(t, "/api/permissions/"+name+"/guest", map[string]any{"configure": ".*", "write": ".*", "read": ".*"})
	t.Cleanup(func() { _ = s.Request("DELETE", "/api/vhosts/"+name, nil, nil) }) // the site may be down
}

// SetParameter sets a runtime parameter, such as one of the component "shovel".
func (s *Site) SetParameter(t testing.TB, component, vhost, name string, value any) {
	t.Helper()
	s.Put(t, "/api/parameters/"+component+"/"+url.PathEscape(vhost)+"/"+url.PathEscape(name), map[string]any{"value": value})
}
