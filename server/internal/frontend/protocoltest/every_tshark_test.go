package protocoltest_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/rig"
)

// capture records a connection's traffic in the pcap format, as IPv4 packets between port 40000 and the AMQP port.
type capture struct {
	net.Conn
	mu       sync.Mutex
	packets  []byte
	sequence [2]uint32 // of the client's and the server's next byte
}

func (c *capture) Write(b []byte) (int, error) {
	c.record(0, b)
	return c.Conn.Write(b)
}

func (c *capture) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.record(1, b[:n])
	return n, err
}

func (c *capture) record(side int, data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	be, ports := binary.BigEndian, [2]uint16{40000, 5672}
	for payload := range slices.Chunk(data, 16<<10) {
		size := 40 + len(payload)
		p := be.AppendUint32(be.AppendUint32(append(c.packets, make([]byte, 8)...), uint32(size)), uint32(size)) // time and sizes
		p = append(be.AppendUint16(append(p, 0x45, 0), uint16(size)), 0, 0, 0, 0, 64, 6, 0, 0, 127, 0, 0, 1, 127, 0, 0, 1)
		p = be.AppendUint16(be.AppendUint16(p, ports[side]), ports[1-side])
		p = be.AppendUint32(be.AppendUint32(p, c.sequence[side]), c.sequence[1-side])
		c.packets = append(append(p, 0x50, 0x18, 0xff, 0xff, 0, 0, 0, 0), payload...)
		c.sequence[side] += uint32(len(payload))
	}
}

// file returns the capture with a header for version 2.4 and raw IP.
func (c *capture) file() []byte {
	return slices.Concat([]byte{0xa1, 0xb2, 0xc3, 0xd4, 0, 2, 0, 4}, make([]byte, 8), []byte{0, 0, 0xff, 0xff, 0, 0, 0, 101}, c.packets)
}

// Wireshark's decoder shares nothing with ours. It skips two structs that it does not know: the errata's xid and get-timeout-result.
func TestTsharkDecodesAMQP010(t *testing.T) {
	t.Parallel()
	tshark, err := exec.LookPath("tshark")
	if err != nil {
		t.Skip("tshark is missing; Debian has it")
	}
	s := rig.Start(t, rig.Options{})
	wire := &capture{Conn: s.Dial(t)}
	c := amqp010test.New(wire, amqp010test.Options{Heartbeat: 1, MaxFrameSize: amqp010.MinMaxFrameSize})
	err = converse(c, s)
	c.Abort()
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(tshark, "-n", "-r", "-", "-O", "amqp", "-Y", "tcp.srcport == 5672", "-o", "tcp.analyze_sequence_numbers:false")
	cmd.Stdin = bytes.NewReader(wire.file())
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("tshark: %v", err)
	}
	decoded := string(out)
	for _, complaint := range []string{"Expert Info", "Malformed", "Dissector bug", "<invalid"} {
		if at := strings.Index(decoded, complaint); at >= 0 {
			t.Errorf("tshark complains:\n%s", decoded[max(at-1000, 0):min(at+500, len(decoded))])
		}
	}
	for _, want := range wantedFromTshark {
		if !strings.Contains(decoded, want) {
			t.Errorf("tshark has not found %q", want)
		}
	}
}

var wantedFromTshark = []string{
	"connection.start (", "connection.tune (", "connection.open-ok (", "connection.heartbeat (", "connection.close (",
	"session.attached (", "session.command-point (", "session.timeout (", "session.completed (", "session.known-completed (",
	"session.expected (", "session.confirmed (", "session.detach (", "session.detached (",
	"execution.result (", "execution.exception (", "message.transfer (", "message.accept (",
	"queue.queue-query-result", "exchange.exchange-query-result", "exchange.exchange-bound-result", "message.acquired", "dtx.xa-status",
	"dtx.recover-result (0x0603) (array of 1 element)", "Alternate-exchange: amq.fanout", "Message-count: 3", "Error-code: not-found (404)",
	"Delivery-mode: persistent (2)", "Routing-key: replies", "Content-encoding: utf-8", "number (int32): 7", "text (str16): value",
}

// converse makes the server send every kind of control, command and struct that it can.
func converse(c *amqp010test.Conn, srv *rig.Server) error {
	if err := errors.Join(c.Greet(), c.Login()); err != nil {
		return err
	}
	s, err := c.Attach("first")
	if err != nil {
		return err
	}
	xid := amqp010.Xid{Format: 1, GlobalID: "global", BranchID: "branch"}
	arguments := amqp010.MapOf(map[string]any{"qpid.max_count": 100})
	err = errors.Join(
		s.Run(&amqp010.QueueDeclare{Queue: "q", Durable: true, AlternateExchange: "amq.fanout", Arguments: arguments}),
		s.Publish(messageWithEveryProperty(), amqp010test.Transient("", "q", strings.Repeat("x", 10_000)), amqp010test.Transient("", "q", "")),
		s.Run(
			&amqp010.QueueQuery{Queue: "q"}, &amqp010.QueueQuery{Queue: "missing"},
			&amqp010.ExchangeQuery{Name: "amq.topic"}, &amqp010.ExchangeQuery{Name: "missing"},
			&amqp010.ExchangeBound{Exchange: "amq.topic", Queue: "q", BindingKey: "key"},
			&amqp010.DtxSelect{}, &amqp010.DtxRecover{}, &amqp010.DtxStart{Xid: xid}, &amqp010.DtxGetTimeout{Xid: xid},
		),
		s.Publish(amqp010test.Persistent("", "q", "prepared")),
		s.Run(&amqp010.DtxEnd{Xid: xid}, &amqp010.DtxPrepare{Xid: xid}, &amqp010.DtxRecover{}, &amqp010.DtxRollback{Xid: xid}),
		s.Subscribe("q", "consumer", 10), s.Run(&amqp010.MessageFlush{Destination: "consumer"}),
		s.Run(&amqp010.MessageAcquire{Transfers: amqp010.SequenceSet{{First: 0, Last: 100}}}),
		c.Send(s.Channel, &amqp010.SessionRequestTimeout{Timeout: 10}, &amqp010.SessionFlush{Expected: true, Confirmed: true, Completed: true},
			&amqp010.SessionCompleted{Commands: amqp010.SetOf(0), TimelyReply: true}),
		s.Detach(),
	)
	if err != nil {
		return err
	}
	if s, err = c.Attach("second"); err != nil {
		return err
	}
	if err := s.Run(&amqp010.QueuePurge{Queue: "missing"}); amqp010test.ErrorCode(err) != amqp010.NotFound {
		return fmt.Errorf("purge of a missing queue: %w", err)
	}
	if _, err := amqp010test.Await[*amqp010.ConnectionHeartbeat](c); err != nil {
		return err
	}
	stopped := make(chan error, 1)
	go func() { stopped <- srv.Shutdown() }()
	_, err = c.AwaitClose()
	return errors.Join(err, <-stopped)
}

func messageWithEveryProperty() *amqp010test.Message {
	m := amqp010test.Persistent("", "q", "body").WithHeaders(map[string]any{"text": "value", "number": int32(7)})
	m.Transfer.AcceptMode = amqp010.AcceptExplicit
	d, p := &m.Header.Delivery, &m.Header.Message
	d.Priority, d.TTL, d.Timestamp = amqp010.Some[uint8](5), amqp010.Some[uint64](3_600_000), amqp010.Some[uint64](1_700_000_000)
	p.ContentLength, p.MessageID, p.CorrelationID = amqp010.Some[uint64](4), amqp010.Some(amqp010.UUID{1}), []byte("correlation")
	p.ReplyTo = amqp010.Some(amqp010.ReplyTo{Exchange: []byte("amq.direct"), RoutingKey: []byte("replies")})
	p.ContentType, p.ContentEncoding, p.UserID, p.AppID = []byte("text/plain"), []byte("utf-8"), []byte("guest"), []byte("application")
	return m
}
