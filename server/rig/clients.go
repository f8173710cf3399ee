package rig

import (
	"net"
	"sync/atomic"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/server"
)

// Endpoints holds the host and port of a broker's listeners. A test may fill it in for another broker.
type Endpoints struct {
	AMQP, MQTT, HTTP string

	pipes *pipes // nil in real time
}

// API returns a client that logs in to the management API as guest.
func (e Endpoints) API() apitest.Client { return apitest.Guest.At("http://" + e.HTTP) }

// Socket returns a client for the management API on the control socket, which needs no user.
func (s *Server) Socket() apitest.Client { return apitest.Socket(s.Config.Data) }

// Dial connects to the AMQP port. The connection is closed when the test ends.
func (e Endpoints) Dial(t testing.TB) (conn net.Conn) {
	t.Helper()
	if e.pipes != nil {
		conn = e.pipes.dial()
	} else {
		var err error
		conn, err = net.Dial("tcp", e.AMQP)
		Must(t, err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// pipes connects clients to a server in fake time.
type pipes struct {
	server *server.Server
	dialed atomic.Int32
}

// dial gives each client the address of a local TCP client. The ports are the same in every run, because the manual quotes them.
func (p *pipes) dial() net.Conn {
	const firstPort = 50412
	ours, theirs := net.Pipe()
	p.server.ServeConn(pipe{theirs, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: firstPort + int(p.dialed.Add(1)) - 1}})
	return ours
}

type pipe struct {
	net.Conn
	remote net.Addr
}

func (p pipe) RemoteAddr() net.Addr { return p.remote }

// ConnectAMQP1 opens an AMQP 1.0 connection.
func (e Endpoints) ConnectAMQP1(t testing.TB, o amqp1test.Options) *amqp1test.Conn {
	t.Helper()
	return amqp1test.Connect(t, e.Dial(t), o)
}

// Connect opens an AMQP 0-9-1 connection and a channel as guest.
func (s *Server) Connect() (*amqp091.Connection, *amqp091.Channel) {
	s.T.Helper()
	conn, err := amqp091.Dial("amqp://guest:guest@" + s.AMQP)
	Must(s.T, err)
	ch, err := conn.Channel()
	Must(s.T, err)
	return conn, ch
}

// Publish sends persistent messages, and waits for each confirm.
func Publish(t testing.TB, ch *amqp091.Channel, queue string, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		confirm, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", queue, false, false,
			amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte(body)})
		Must(t, err)
		if ok, err := confirm.WaitContext(t.Context()); !ok || err != nil {
			t.Fatalf("confirm: %v, %v", ok, err)
		}
	}
}
