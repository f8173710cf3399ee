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
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// This file has the clients of the tests of released behaviour. They also drive the binaries of old releases, so they use only flags,
// output and routes that were released.

// currentBinary returns the program under test. It is the test binary itself, which TestMain puts on the PATH as millrace.
func currentBinary(t *testing.T) string {
	t.Helper()
	brokertest.NeedsProcess(t)
	path, err := exec.LookPath("millrace")
	failOn(t, err)
	found, err := os.Stat(path)
	failOn(t, err)
	self, err := os.Stat("/proc/self/exe")
	failOn(t, err)
	if found.Size() != self.Size() {
		t.Fatalf("%s is not the test binary; TestMain must register millrace with testscript.Main", path)
	}
	return path
}

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// releasedBroker is a running `millrace serve` of any release.
type releasedBroker struct {
	*brokertest.Broker
	t                  *testing.T
	httpAddr, mqttAddr string
	vhost              string         // of dialAdmin; "" means "/"
	background         sync.WaitGroup // checks that must finish before the broker stops
}

// century keeps the sessions and the history in the recorded folders from expiring as the folders age.
const century = "876000h"

// startReleased starts a broker and returns when all its listeners are open.
func startReleased(t *testing.T, binary, dir string, flags ...string) *releasedBroker {
	t.Helper()
	process, err := brokertest.Launch(binary, dir, append([]string{
		"--http", "127.0.0.1:0", "--mqtt", "127.0.0.1:0",
		"--segment-size", "256KiB", "--mqtt-session-expiry", century, "--retain-time", century,
	}, flags...)...)
	b := &releasedBroker{Broker: process, t: t}
	if process != nil {
		t.Cleanup(func() {
			b.kill()
			b.Finish(t)
		})
	}
	failOn(t, err)
	b.httpAddr, b.mqttAddr = b.Announced(t, "management API "), b.Announced(t, "MQTT ")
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
	out := brokertest.RunBinary(b.t, b.Cmd.Path, append(strings.Fields(line), "--data", b.Dir)...)
	if out.Code != 0 {
		b.t.Fatalf("millrace %s: exit code %d\n%s%s", line, out.Code, out.Stdout, out.Stderr)
	}
	return out.Stdout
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
	dir, err := os.Open(b.Dir)
	failOn(b.t, err)
	b.t.Cleanup(func() { _ = dir.Close() })
	return b.apiAt("unix", filepath.Join("/proc/self/fd", strconv.Itoa(int(dir.Fd())), "control.sock"))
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
	failOn(a.t, err)
	r.SetBasicAuth("ann", "secret")
	r.Header.Set("Content-Type", "application/json")
	if strings.HasPrefix(content, "username=") {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	response, err := a.client.Do(r)
	failOn(a.t, err)
	defer response.Body.Close()
	contentType, _, _ = strings.Cut(response.Header.Get("Content-Type"), ";")
	if contentType == "text/event-stream" {
		line, err := bufio.NewReader(response.Body).ReadString('\n')
		failOn(a.t, err)
		return response.StatusCode, contentType, strings.TrimPrefix(line, "data: ")
	}
	data, err := io.ReadAll(response.Body)
	failOn(a.t, err)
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
	failOn(b.t, err)
	b.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	failOn(b.t, err)
	failOn(b.t, ch.Confirm(false))
	return releasedAMQP{ch, b.t, conn}
}

func (b *releasedBroker) dialAdmin() releasedAMQP { return b.dialAMQP("ann:secret", b.vhost) }

// declare declares a durable queue and returns its number of ready messages.
func (c releasedAMQP) declare(queue string, args amqp.Table) int {
	c.t.Helper()
	state, err := c.QueueDeclare(queue, true, false, false, false, args)
	failOn(c.t, err)
	return state.Messages
}

// tryPublish publishes a message and returns the error with which the broker closed the channel, or nil after a confirm.
func (c releasedAMQP) tryPublish(exchange, key string, m amqp.Publishing) error {
	c.t.Helper()
	closed := c.NotifyClose(make(chan *amqp.Error, 1))
	confirm, err := c.PublishWithDeferredConfirm(exchange, key, false, false, m)
	failOn(c.t, err)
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
	failOn(c.t, c.tryPublish(exchange, key, m))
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
		failOn(c.t, err)
		return ok
	})
	return m
}

func (c releasedAMQP) awaitReady(queue string, want int) {
	c.t.Helper()
	brokertest.Eventually(c.t, "the messages of "+queue, func() bool {
		state, err := c.QueueDeclarePassive(queue, false, false, false, false, nil)
		failOn(c.t, err)
		return state.Messages == want
	})
}

func (c releasedAMQP) purge(queue string) int {
	c.t.Helper()
	n, err := c.QueuePurge(queue, false)
	failOn(c.t, err)
	return n
}

// releasedMQTT is an MQTT connection that is driven packet by packet, so that a test can stop in the middle of a QoS 2 exchange.
type releasedMQTT struct {
	t       *testing.T
	conn    net.Conn
	version mqtt.Version
	unread  []byte
	resumed bool // the broker had a session for the client
}

// dialMQTT connects as ann and asks for a session that never expires.
func (b *releasedBroker) dialMQTT(id string, version mqtt.Version) *releasedMQTT {
	b.t.Helper()
	conn, err := net.Dial("tcp", b.mqttAddr)
	failOn(b.t, err)
	b.t.Cleanup(func() { _ = conn.Close() })
	c := &releasedMQTT{t: b.t, conn: conn, version: version}
	connect := mqtt.Connect{
		Version: version, ClientID: []byte(id), HasUser: true, User: []byte("ann"), HasPassword: true, Password: []byte("secret"),
	}
	if version == mqtt.V5 {
		connect.Properties = connect.Properties.AppendNumber(mqtt.SessionExpiry, 1<<32-1)
	}
	c.write(mqtt.AppendConnect(nil, &connect))
	ack, err := mqtt.ParseConnack(c.expect(mqtt.CONNACK), version)
	if err != nil || ack.Code.Failed() {
		b.t.Fatalf("CONNACK for %s: %v, %v", id, ack.Code, err)
	}
	c.resumed = ack.SessionPresent
	return c
}

func (c *releasedMQTT) write(packet []byte) {
	c.t.Helper()
	_, err := c.conn.Write(packet)
	failOn(c.t, err)
}

func (c *releasedMQTT) read() mqtt.Packet {
	c.t.Helper()
	failOn(c.t, c.conn.SetReadDeadline(time.Now().Add(brokertest.Timeout)))
	for {
		p, n, err := mqtt.ParsePacket(c.unread, c.version, mqtt.MaxPacket)
		failOn(c.t, err)
		if n > 0 {
			c.unread = c.unread[n:]
			return p
		}
		buf := make([]byte, 4096)
		n, err = c.conn.Read(buf)
		failOn(c.t, err)
		c.unread = append(c.unread, buf[:n]...)
	}
}

func (c *releasedMQTT) expect(want mqtt.Type) mqtt.Packet {
	c.t.Helper()
	p := c.read()
	if p.Type != want {
		c.t.Fatalf("got %v, want %v", p.Type, want)
	}
	return p
}

func (c *releasedMQTT) receive() mqtt.Publish {
	c.t.Helper()
	m, err := mqtt.ParsePublish(c.expect(mqtt.PUBLISH), c.version)
	failOn(c.t, err)
	return m
}

func (c *releasedMQTT) ack(kind mqtt.Type, id uint16) {
	c.t.Helper()
	c.write(mqtt.AppendAck(nil, c.version, mqtt.Ack{Type: kind, ID: id}))
}

// publish sends a message with QoS 1 or 2 and waits for its PUBACK or PUBREC.
func (c *releasedMQTT) publish(m mqtt.Publish) {
	c.t.Helper()
	c.write(mqtt.AppendPublish(nil, c.version, &m))
	if m.QoS == 1 {
		c.expect(mqtt.PUBACK)
	} else {
		c.expect(mqtt.PUBREC)
	}
}

// release completes a QoS 2 publish and returns the reason code of the PUBCOMP.
func (c *releasedMQTT) release(id uint16) mqtt.ReasonCode {
	c.t.Helper()
	c.ack(mqtt.PUBREL, id)
	ack, err := mqtt.ParseAck(c.expect(mqtt.PUBCOMP), c.version)
	failOn(c.t, err)
	return ack.Code
}

func (c *releasedMQTT) subscribe(filter string, options mqtt.Options, properties mqtt.Properties) {
	c.t.Helper()
	s := mqtt.Subscribe{ID: 1, Properties: properties, Filters: []mqtt.Filter{{Name: []byte(filter), Options: options}}}
	c.write(mqtt.AppendSubscribe(nil, c.version, mqtt.SUBSCRIBE, &s))
	c.expect(mqtt.SUBACK)
}

// disconnect returns when the broker has closed the connection.
func (c *releasedMQTT) disconnect() {
	c.t.Helper()
	c.write(mqtt.AppendDisconnect(nil, c.version, &mqtt.Disconnect{}))
	_, _ = io.Copy(io.Discard, c.conn) // a reset is as good as EOF
}
