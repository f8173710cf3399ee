package main_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// This file has the clients of the tests of released behaviour. They also drive the binaries of old releases, so they use only flags,
// output and routes that were released.

// currentBinary returns the program under test. It is the test binary itself, which TestMain puts on the PATH as millrace.
func currentBinary(t *testing.T) string {
	t.Helper()
	brokertest.NeedsProcess(t)
	path, err := exec.LookPath("millrace")
	check(t, err)
	found, err := os.Stat(path)
	check(t, err)
	executable, err := os.Executable()
	check(t, err)
	self, err := os.Stat(executable)
	check(t, err)
	if found.Size() != self.Size() {
		t.Fatalf("%s is not the test binary; TestMain must register millrace with testscript.Main", path)
	}
	return path
}

// releasedBroker is a running `millrace serve` of any release.
type releasedBroker struct {
	*brokertest.Broker
	t                  *testing.T
	httpAddr, mqttAddr string
	vhost              string         // of dialAdmin; "" means "/"
	background         sync.WaitGroup // checks that must finish before the broker stops
}

// century keeps the sessions, the history and the pins in the recorded folders from expiring as the folders age.
const century = "876000h"

// startReleased starts a broker and returns when all its listeners are open.
func startReleased(t *testing.T, binary, dir string, flags ...string) *releasedBroker {
	t.Helper()
	process, err := brokertest.Launch(binary, dir, append([]string{
		"--http", "127.0.0.1:0", "--mqtt", "127.0.0.1:0", "--stream", "127.0.0.1:0",
		"--segment-size", "256KiB", "--mqtt-session-expiry", century, "--retain-time", century, "--undo-time", century,
	}, flags...)...)
	b := &releasedBroker{Broker: process, t: t}
	if process != nil {
		t.Cleanup(func() {
			b.kill()
			b.Finish(t)
		})
	}
	check(t, err)
	b.httpAddr, b.mqttAddr = b.Announced(t, "^management API "), b.Announced(t, "^MQTT ")
	return b
}

// stop shuts the broker down and fails the test unless it exits with 0.
func (b *releasedBroker) stop() {
	b.t.Helper()
	b.background.Wait()
	if code := b.Stop(); code != 0 {
		b.t.Fatalf("clean stop: exit code %d", code)
	}
}

func (b *releasedBroker) kill() {
	b.background.Wait()
	b.Kill()
}

// run runs a command on the broker's data folder. The command must succeed.
func (b *releasedBroker) run(line string) (stdout string) {
	b.t.Helper()
	return mustRun(b.t, b.Cmd.Path, append(strings.Fields(line), "--data", b.Dir)...)
}

// releasedAPI is an HTTP client that logs in as the administrator ann.
type releasedAPI struct {
	t      *testing.T
	client *http.Client
}

func (b *releasedBroker) api() releasedAPI { return b.apiAt("tcp", b.httpAddr) }

func (b *releasedBroker) controlSocket() releasedAPI {
	b.t.Helper()
	// The folder's path may be too long for a socket address.
	short, err := os.MkdirTemp("/tmp", "millrace-")
	check(b.t, err)
	b.t.Cleanup(func() { _ = os.RemoveAll(short) })
	check(b.t, os.Symlink(b.Dir, short+"/data"))
	return b.apiAt("unix", short+"/data/control.sock")
}

func (b *releasedBroker) apiAt(network, address string) releasedAPI {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	b.t.Cleanup(transport.CloseIdleConnections)
	return releasedAPI{b.t, &http.Client{
		Transport: transport, Timeout: brokertest.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// do sends a request, given as "METHOD PATH BODY". Of an event stream it returns the data of the first event.
func (a releasedAPI) do(request string) (status int, contentType, body string) {
	a.t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, content, _ := strings.Cut(rest, " ")
	r, err := http.NewRequest(method, "http://localhost"+path, strings.NewReader(content))
	check(a.t, err)
	r.SetBasicAuth("ann", "secret")
	r.Header.Set("Content-Type", "application/json")
	if strings.HasPrefix(content, "username=") {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	response, err := a.client.Do(r)
	check(a.t, err)
	defer response.Body.Close()
	contentType, _, _ = strings.Cut(response.Header.Get("Content-Type"), ";")
	if contentType == "text/event-stream" {
		line, err := bufio.NewReader(response.Body).ReadString('\n')
		check(a.t, err)
		return response.StatusCode, contentType, strings.TrimPrefix(line, "data: ")
	}
	data, err := io.ReadAll(response.Body)
	check(a.t, err)
	return response.StatusCode, contentType, string(data)
}

// must sends requests that must succeed and returns the body of the last response.
func (a releasedAPI) must(requests ...string) (body string) {
	a.t.Helper()
	for _, request := range requests {
		var status int
		if status, _, body = a.do(request); status/100 != 2 {
			a.t.Fatalf("%s: status %d: %s", request, status, body)
		}
	}
	return body
}

// releasedAMQP is a connection with one channel in confirm mode.
type releasedAMQP struct {
	*amqp.Channel
	t    *testing.T
	conn *amqp.Connection
}

func (b *releasedBroker) amqpURL(login, vhost string) string {
	return "amqp://" + login + "@" + b.Address(b.t) + "/" + vhost
}

// dialAMQP connects with a login of the form "user:password". An empty vhost means "/".
func (b *releasedBroker) dialAMQP(login, vhost string) releasedAMQP {
	b.t.Helper()
	conn, err := amqp.Dial(b.amqpURL(login, vhost))
	check(b.t, err)
	b.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	check(b.t, err)
	check(b.t, ch.Confirm(false))
	return releasedAMQP{ch, b.t, conn}
}

func (b *releasedBroker) dialAdmin() releasedAMQP { return b.dialAMQP("ann:secret", b.vhost) }

// declare declares a durable queue and returns its number of ready messages.
func (c releasedAMQP) declare(queue string, args amqp.Table) int {
	c.t.Helper()
	state, err := c.QueueDeclare(queue, true, false, false, false, args)
	check(c.t, err)
	return state.Messages
}

// tryPublish publishes a message and returns the error with which the broker closed the channel, or nil after a confirm.
func (c releasedAMQP) tryPublish(exchange, key string, m amqp.Publishing) error {
	c.t.Helper()
	closed := c.NotifyClose(make(chan *amqp.Error, 1))
	confirm, err := c.PublishWithDeferredConfirm(exchange, key, false, false, m)
	check(c.t, err)
	switch {
	case confirm.Wait():
		return nil
	case c.IsClosed():
		return <-closed
	}
	return errors.New("nacked")
}

func (c releasedAMQP) publish(exchange, key string, m amqp.Publishing) {
	c.t.Helper()
	check(c.t, c.tryPublish(exchange, key, m))
}

// store publishes a persistent message for each body.
func (c releasedAMQP) store(exchange, key string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		c.publish(exchange, key, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)})
	}
}

// get waits for the next message of a queue and leaves it unacked.
func (c releasedAMQP) get(queue string) (m amqp.Delivery) {
	c.t.Helper()
	brokertest.Eventually(c.t, "a message in "+queue, func() (ok bool) {
		var err error
		m, ok, err = c.Get(queue, false)
		check(c.t, err)
		return ok
	})
	return m
}

func (c releasedAMQP) awaitReady(queue string, want int) {
	c.t.Helper()
	brokertest.Eventually(c.t, "the messages of "+queue, func() bool {
		state, err := c.QueueDeclarePassive(queue, false, false, false, false, nil)
		check(c.t, err)
		return state.Messages == want
	})
}

func (c releasedAMQP) purge(queue string) int {
	c.t.Helper()
	n, err := c.QueuePurge(queue, false)
	check(c.t, err)
	return n
}

// releasedMQTT is an MQTT connection that is driven packet by packet, so that a test can stop in the middle of a QoS 2 exchange.
type releasedMQTT struct {
	*mqtttest.Client
	resumed bool // the broker had a session for the client
}

// dialMQTT connects as ann and asks for a session that never expires.
func (b *releasedBroker) dialMQTT(id string, version mqtt.Version) releasedMQTT {
	b.t.Helper()
	c := mqtttest.DialClient(b.t, b.mqttAddr, version, brokertest.Timeout)
	c.OnOther = func(mqtt.Packet) bool { return false } // no publisher here has a subscription
	forever := func(p *mqtt.Connect) {
		p.Clean, p.Properties = false, p.Properties.AppendNumber(mqtt.SessionExpiry, 1<<32-1)
	}
	return releasedMQTT{c, c.Connect(id, mqtttest.Login("ann", "secret"), forever)}
}
