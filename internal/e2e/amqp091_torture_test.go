package e2e_test

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	stock "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

var tortureRounds = flag.Int("torture.rounds", testsize.Pick(50, 50, 1000), "how often each case of the torture test runs")

// A torture describes the actions of a hostile or broken client and the broker's response. The cases are in
// amqp091_torture_cases_test.go.
type torture struct {
	name string
	// bare skips the handshake. Other cases start with channel 1 open and their own queue.
	bare bool
	do   func(p *rawPeer)
	want ending
	// rabbit is RabbitMQ 3.10's response, if it differs, and why is the reason.
	rabbit ending
	// rabbit4 is RabbitMQ 4's response, if it differs from that of 3.10.
	rabbit4 ending
	why     string
	once    bool // slow, so it runs only in the first round
	// amqp1 makes it a case of AMQP 1.0, which checks the response itself.
	amqp1 func(s *amqp1test.Session, sender, receiver *amqp1test.Link)
	// amqp010 makes it a case of AMQP 0-10, which returns an error if the response is wrong.
	amqp010 func(s *amqp010test.Session, queue string) error
}

// ending is the outcome of a torture for the connection.
type ending struct {
	kind   endingKind
	code   int
	method amqp.MethodID // class and method; 0 if none is at fault
	text   string        // without the name of the code; "" matches any text
}

type endingKind int

const (
	unsaid           endingKind = iota
	connectionCloses            // connection.close
	channelCloses               // channel.close; the connection stays open
	hangsUp                     // the socket closes without connection.close
	headerAndHangsUp            // the protocol header, then the socket closes
	goesOn                      // no error; the channel still responds
	weLeave                     // the test itself has ended the connection
	unreadable                  // a method that cannot be decoded
)

func connection(code int, method amqp.MethodID, text string) ending {
	return ending{connectionCloses, code, method, text}
}

func channelClose(code int, method amqp.MethodID, text string) ending {
	return ending{channelCloses, code, method, text}
}

func (e ending) String() string {
	switch e.kind {
	case connectionCloses, channelCloses:
		what := map[endingKind]string{connectionCloses: "connection", channelCloses: "channel"}[e.kind]
		return fmt.Sprintf("%s.close %d %d/%d %q", what, e.code, e.method.Class(), uint16(e.method), e.text)
	}
	return [...]string{"nothing", "", "", "hangs up", "protocol header and hangs up", "goes on", "we leave", "method that cannot be decoded"}[e.kind] + e.text
}

// matches reports whether the observed ending e matches want.
func (e ending) matches(want ending) bool {
	if want.text == "" {
		e.text = ""
	}
	return e == want
}

// TestTorture runs every case while another client publishes with confirms and consumes; that client must be
// unaffected. After the last round, the broker's resource use is compared with that after the first two. Private memory
// must be within 64 MiB (256 MiB with the race detector) and file descriptors within 8. At most 64 goroutines may
// remain.
func TestTorture(t *testing.T) {
	b := brokertest.New(t, "--max-message-size", "1MiB")
	cases := slices.Concat(tortures(), amqp1Tortures(), amqp010Tortures())
	rounds := *tortureRounds
	if b.External() {
		rounds = 1
	}
	witness := startWitness(t, b)
	var before resources
	for round := range rounds {
		var running sync.WaitGroup
		slots := make(chan struct{}, 8)
		for _, c := range cases {
			if c.once && round > 0 {
				continue
			}
			running.Add(1)
			slots <- struct{}{}
			go func() {
				defer func() { <-slots; running.Done() }()
				c.run(t, b)
			}()
		}
		running.Wait()
		if t.Failed() {
			break
		}
		if round == min(1, rounds-1) && !b.External() {
			before = resourcesOf(t, b)
		}
	}
	witness.stop()
	t.Logf("%d cases, %d rounds; the witness sent and received %d messages", len(cases), rounds, witness.received)
	if b.External() || t.Failed() {
		return
	}
	allowed := resources{memory: before.memory + 64<<20, files: before.files + 8}
	if brokertest.RaceEnabled {
		allowed.memory += 192 << 20
	}
	var after resources
	brokertest.Eventually(t, fmt.Sprintf("resources within %+v", allowed), func() bool {
		after = resourcesOf(t, b)
		return after.memory <= allowed.memory && after.files <= allowed.files
	})
	goroutines := quitAndCount(t, b)
	if goroutines > 64 {
		t.Errorf("%d goroutines without a connection", goroutines)
	}
	t.Logf("before %+v, after %+v, %d goroutines", before, after, goroutines)
}

// run runs the case and checks its ending.
func (c *torture) run(t *testing.T, b *brokertest.Broker) {
	if c.amqp1 != nil {
		c.runAMQP1(t, b)
		return
	}
	if c.amqp010 != nil {
		c.runAMQP010(t, b)
		return
	}
	p, err := dialRaw(b)
	if err == nil && !c.bare {
		err = p.handshake()
	}
	if err != nil {
		t.Errorf("%s: %v", c.name, err)
		return
	}
	defer p.nc.Close()
	c.do(p)
	want := c.want
	if b.External() && c.rabbit.kind != unsaid {
		want = c.rabbit
		t.Logf("%s: %s, in place of: %s; %s", c.name, c.rabbit, c.want, c.why)
	}
	if c.rabbit4.kind != unsaid && b.IsRabbitMQ4(t) {
		want = c.rabbit4
	}
	got := ending{kind: weLeave}
	if want.kind != weLeave {
		got = p.ending(want.kind == goesOn || want != c.want)
	}
	if !got.matches(want) {
		t.Errorf("%s: %s, want %s", c.name, got, want)
	}
}

// resources is the resource use of a process.
type resources struct {
	memory int64 // private bytes, excluding mapped files
	files  int
}

func resourcesOf(t testing.TB, b *brokertest.Broker) resources {
	t.Helper()
	folder := fmt.Sprintf("/proc/%d/", b.PID())
	status, err := os.ReadFile(folder + "status")
	files, filesErr := os.ReadDir(folder + "fd")
	check(t, errors.Join(err, filesErr))
	match := regexp.MustCompile(`RssAnon:\s+(\d+) kB`).FindSubmatch(status)
	if match == nil {
		t.Fatalf("no RssAnon in\n%s", status)
	}
	kilobytes, err := strconv.ParseInt(string(match[1]), 10, 64)
	check(t, err)
	return resources{memory: kilobytes << 10, files: len(files)}
}

// quitAndCount ends the process with a signal that dumps its goroutines, and returns their number.
func quitAndCount(t testing.TB, b *brokertest.Broker) int {
	t.Helper()
	_ = b.Cmd.Process.Signal(syscall.SIGQUIT)
	brokertest.Await(t, "end of the broker", b.Exited)
	n := strings.Count("\n"+b.Stderr.String(), "\ngoroutine ")
	if n == 0 {
		t.Error("no goroutines are told of")
	}
	return n
}

// witness is a well-behaved client that runs throughout the test.
type witness struct {
	done     chan struct{}
	ended    sync.WaitGroup
	received int
}

func startWitness(t *testing.T, b *brokertest.Broker) *witness {
	c, consumer := b.Connect(t), b.Connect(t)
	queue := c.Queue("witness", brokertest.QueueSpec{})
	c.ConfirmMode()
	deliveries, err := consumer.Consume(queue, "", false, false, false, false, nil)
	check(t, err)
	w := &witness{done: make(chan struct{})}
	w.ended.Go(func() {
		for {
			select {
			case <-w.done:
				return
			default:
			}
			if err := w.message(c, queue, deliveries); err != nil {
				t.Errorf("the client beside: message %d: %v", w.received, err)
				return
			}
			w.received++
		}
	})
	return w
}

// message sends one message and waits for its confirm and for the delivery.
func (w *witness) message(c *brokertest.Client, queue string, deliveries <-chan stock.Delivery) error {
	ctx, cancel := context.WithTimeout(context.Background(), brokertest.Timeout)
	defer cancel()
	body := strconv.Itoa(w.received)
	confirm, err := c.PublishWithDeferredConfirmWithContext(ctx, "", queue, false, false, stock.Publishing{Body: []byte(body)})
	if err != nil {
		return err
	}
	if acked, err := confirm.WaitContext(ctx); err != nil || !acked {
		return fmt.Errorf("confirmed %v, %w", acked, err)
	}
	select {
	case d, ok := <-deliveries:
		if !ok || string(d.Body) != body {
			return fmt.Errorf("delivery %q, want %q", d.Body, body)
		}
		return d.Ack(false)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *witness) stop() {
	close(w.done)
	w.ended.Wait()
}

// rawPeer is a connection that can send arbitrary bytes. It is not an error if the broker disconnects during a send.
type rawPeer struct {
	*amqp091test.Conn
	nc   *net.TCPConn
	user *url.URL
}

func dialRaw(b *brokertest.Broker) (*rawPeer, error) {
	u, err := url.Parse(b.URL)
	if err != nil {
		return nil, err
	}
	nc, err := net.DialTimeout("tcp", u.Host, brokertest.Timeout)
	if err != nil {
		return nil, err
	}
	nc.SetDeadline(time.Now().Add(brokertest.Timeout))
	var perFrame time.Duration
	if b.External() { // on a busy machine, RabbitMQ needs longer than that for some hundred queues
		perFrame = brokertest.Timeout
	}
	return &rawPeer{Conn: amqp091test.New(nc, perFrame), nc: nc.(*net.TCPConn), user: u}, nil
}

func (p *rawPeer) raw(data []byte) { _ = p.Write(data) }

func (p *rawPeer) frames(frames ...amqp091test.RawFrame) {
	var out []byte
	for _, f := range frames {
		out = f.Append(out)
	}
	p.raw(out)
}

// methods sends methods on a channel.
func (p *rawPeer) methods(channel uint16, methods ...amqp.Method) {
	p.raw(amqp091test.Methods(channel, methods...))
}

// arguments sends a method with raw arguments.
func (p *rawPeer) arguments(channel uint16, id amqp.MethodID, arguments ...byte) {
	p.frames(amqp091test.RawFrame{
		Type: amqp.FrameMethod, Channel: channel, Payload: append(binary.BigEndian.AppendUint32(nil, uint32(id)), arguments...),
	})
}

func (p *rawPeer) startOk() *amqp.ConnectionStartOk {
	password, _ := p.user.User.Password()
	return amqp091test.Plain(p.user.User.Username(), password, amqp.Table{"capabilities": amqp.Table{
		"authentication_failure_close": true, "consumer_cancel_notify": true, "connection.blocked": true,
	}})
}

var tortureTune = &amqp.ConnectionTuneOk{ChannelMax: 100, FrameMax: 131072}

func (p *rawPeer) handshake() error {
	p.raw(amqp091test.Handshake(p.startOk(), tortureTune, "/"))
	p.methods(1, &amqp.ChannelOpen{}, &amqp.QueueDeclare{Exclusive: true})
	return p.Await(amqp.QueueDeclareOkID)
}

// ending reads until the broker closes a channel, the connection or the socket. A caller that expects no close sets
// ask, which first sends a request on channel 1 to get a reply.
func (p *rawPeer) ending(ask bool) ending {
	if ask {
		p.methods(1, &amqp.AccessRequest{Realm: "/data", Active: true})
	}
	for {
		f, err := p.ReadFrame()
		if err != nil {
			return p.hungUp(err)
		}
		if f.Type != amqp.FrameMethod {
			continue
		}
		m, err := amqp.DecodeMethod(f.Payload)
		if err != nil {
			return ending{kind: unreadable}
		}
		switch m := m.(type) {
		case *amqp.ConnectionClose:
			p.methods(0, &amqp.ConnectionCloseOk{})
			return connection(int(m.ReplyCode), m.Method, explanation(m.ReplyText))
		case *amqp.ChannelClose:
			p.methods(f.Channel, &amqp.ChannelCloseOk{}, &amqp.ChannelOpen{})
			got := channelClose(int(m.ReplyCode), m.Method, explanation(m.ReplyText))
			if err := p.Await(amqp.ChannelOpenOkID); err != nil {
				got.text += " and then " + err.Error()
			}
			return got
		case *amqp.AccessRequestOk:
			return ending{kind: goesOn}
		}
	}
}

// hungUp distinguishes a socket that the broker closed from one that is only silent.
func (p *rawPeer) hungUp(err error) ending {
	if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
		return ending{text: err.Error()}
	}
	if rest, _ := p.Buffered(); string(rest) == amqp.ProtocolHeader || string(rest) == "AMQP\x03\x01\x00\x00" {
		return ending{kind: headerAndHangsUp}
	}
	return ending{kind: hangsUp}
}

// explanation returns a reply text without the name of its code.
func explanation(text string) string {
	_, text, _ = strings.Cut(text, " - ")
	return text
}
