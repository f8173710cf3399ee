package nodetest

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
)

// EventTimeout is how long a test waits for what must come.
const EventTimeout = 20 * time.Second

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Running is a server that serves until the test ends or stops it.
type Running struct {
	*server.Server
	T    testing.TB
	done chan error // what Serve returned
	once sync.Once
}

// Start runs a server until the test ends. It has only the AMQP listener and those that cfg names.
func Start(t testing.TB, cfg server.Config) *Running {
	t.Helper()
	cfg.Listen = "127.0.0.1:0"
	if cfg.Data == "" {
		cfg.Data = t.TempDir()
	}
	cfg.SegmentSize = 1 << 20
	s, err := server.Open(cfg)
	Must(t, err)
	return Serve(t, s)
}

// Serve runs an open server.
func Serve(t testing.TB, s *server.Server) *Running {
	r := &Running{Server: s, T: t, done: make(chan error, 1)}
	go func() { r.done <- s.Serve() }()
	t.Cleanup(r.Stop)
	return r
}

// Stop shuts the server down, and fails the test if that takes too long.
func (r *Running) Stop() {
	r.T.Helper()
	r.once.Do(func() {
		stopped := make(chan error, 1)
		go func() { stopped <- r.Shutdown() }()
		for _, wait := range []chan error{stopped, r.done} {
			select {
			case err := <-wait:
				if err != nil {
					r.T.Error(err)
				}
			case <-time.After(EventTimeout):
				r.T.Fatal("the server does not stop")
			}
		}
	})
}

// Connect opens an AMQP 0-9-1 connection and a channel as guest.
func (r *Running) Connect() (*amqp091.Connection, *amqp091.Channel) {
	r.T.Helper()
	conn, err := amqp091.Dial("amqp://guest:guest@" + r.Addr().String())
	Must(r.T, err)
	ch, err := conn.Channel()
	Must(r.T, err)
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

// FreePort lets the kernel choose a port.
const FreePort = "127.0.0.1:0"

// Logged collects the log of servers. It is safe for concurrent use.
type Logged struct{ brokertest.LockedBuffer }

// Logger returns a logger that writes to l.
func (l *Logged) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// AnswerOf returns the status and the body, or the error.
func AnswerOf(url string) string {
	client := http.Client{Timeout: EventTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(url)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", strings.TrimSpace(string(body)))
}
