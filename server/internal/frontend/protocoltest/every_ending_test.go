package protocoltest_test

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp010"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend/stomp"
	"github.com/millrace-mq/millrace/wal"
)

// recordedConn keeps all that is read from it.
type recordedConn struct {
	net.Conn
	got bytes.Buffer
}

func (c *recordedConn) Read(p []byte) (int, error) { return io.TeeReader(c.Conn, &c.got).Read(p) }

func TestInternalErrorIsLoggedAndNotSent(t *testing.T) {
	t.Parallel()
	for name, p := range protocols {
		t.Run("subscribe/"+name, func(t *testing.T) { sendOnFailedDisk(t, p, subscriberID, slices.Concat(p.subscribe(1)...)) })
		t.Run("publish/"+name, func(t *testing.T) { sendOnFailedDisk(t, p, "publisher", p.publish(1, "m")) })
	}
}

// sendOnFailedDisk connects a client, lets the disk fail, and checks how its next request ends the connection.
func sendOnFailedDisk(t *testing.T, p protocol, id string, request []byte) {
	var failing atomic.Bool
	fault := &os.PathError{Op: "write", Path: "/private/path", Err: syscall.EIO}
	disk := wal.Disk{WriteAt: func(f *os.File, data []byte, at int64) (int, error) {
		if failing.Load() {
			return 0, fault
		}
		return f.WriteAt(data, at)
	}}
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: segmentSize, Disk: disk})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	devices, err := mqtt.New(mqtt.Config{Anonymous: access.Credentials{Name: "guest", Password: "guest"}}, b)
	if err != nil {
		t.Fatal(err)
	}
	defer devices.Wait()
	defer devices.Stop()

	var log bytes.Buffer
	front := frontend.NewConfig(b, new(frontend.Group), slog.New(slog.NewTextHandler(&log, nil)))
	mux, cfg := amqpmux.New(b), &amqpmux.Config{
		AMQP091: amqp091.Config{}.WithDefaults(), AMQP1: amqp1.Config{}.WithDefaults(),
		AMQP010: amqp010.Config{SessionMax: 8, MaxMessageSize: 1 << 20, MaxHeld: 1 << 20, VHost: "/"},
	}
	connect := func(id string) *anyClient {
		ours, theirs := net.Pipe()
		switch p.(type) {
		case mqttProtocol:
			go devices.Serve(&front, theirs)
		case stompProtocol:
			go stomp.Serve(&front, &stomp.Config{TopicExchange: exchange, MaxMessageSize: 1 << 20}, theirs)
		default:
			go mux.Serve(&front, cfg, access.ListenerTCP, theirs)
		}
		return (&transportFixture{t: t, protocol: p}).login(id, &recordedConn{Conn: ours}, ours)
	}
	if id != subscriberID { // a message is stored only if a queue takes it
		subscriber := connect(subscriberID)
		subscriber.call(p.subscribe(1))
		subscriber.conn.Close()
		front.Group.Wait()
	}
	c := connect(id)
	failing.Store(true)
	c.write(request)
	c.awaitClose()
	front.Group.Wait()

	got := c.conn.(*recordedConn).got.String()
	if strings.Contains(got, fault.Path) || strings.Contains(got, fault.Err.Error()) {
		t.Errorf("the client was sent the error: %q", got)
	}
	if _, reason := p.closeReasons(); reason != "" && !strings.Contains(got, "internal error; the broker's log has the details") {
		t.Errorf("the client was not told of an internal error: %q", got)
	}
	if !regexp.MustCompile("internal error.*" + fault.Error()).Match(log.Bytes()) {
		t.Errorf("the error is not in the log: %s", &log)
	}
}
