package contract

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// stockPeers makes RabbitMQ and Mosquitto the peers. At the quick size, the peer is another Millrace.
var stockPeers = !testsize.IsQuick()

var carryTimeout = flag.Duration("carry.timeout", time.Minute, "how long a cell of the table waits for a carrier")

// The largest messages that the brokers take. Each destination takes less than its source.
const (
	peerLimit   = 1 << 20
	pullerLimit = 256 << 10
)

// waysAcross returns the rows of the table.
func waysAcross() []wayAcross {
	return slices.Concat(
		commandWays(),
		shovelWays(),
		mqttWays(),
		federationWays(),
	)
}

// wayAcross is a way to carry messages from one broker to another.
type wayAcross struct {
	name    string
	command string // that starts it, without arguments
	pulls   bool   // the peer is the source, and not the destination
	// follows says that it keeps reading a stream, so it also meets streamObstacles.
	follows bool
	// needsMillrace says that it does not work with another broker as the peer.
	needsMillrace bool
	// notFor says, by the name of an obstacle, why its cell does not apply.
	notFor map[string]string
	// open prepares both ends. The carrier must reach the peer through [crossing.via].
	open func(*crossing) carrier
}

// carrier is what a way does in one cell. A function may be nil if notFor names the obstacles that need it.
type carrier struct {
	put      func(...parcel) // at the source
	start    func()          // returns without waiting for the messages
	resume   func()          // what a user does after a failure or a retry, such as running a command again; nil for nothing
	arrived  func() []string // the bodies that have reached the destination since the last call
	trouble  func() string   // what the user is told about an obstacle; "" for nothing yet
	change   func()          // a setting that does not say which messages are carried
	fill     func() (undo func())
	forbid   func() (undo func()) // parcels that are odd
	unbind   func() (undo func()) // likewise
	setAside func() []string      // the bodies that are set aside, which stay there
	retry    func()               // all of them

	repeats int        // the most messages that one failure may repeat
	resent  func() int // replaces repeats if the source sets its own window: how many messages it has sent again
}

// parcel is a message of the table. Its body is its number, padded with spaces.
type parcel struct {
	number, size int
	odd          bool            // it has another topic than the rest
	properties   amqp.Publishing // without the body
}

func (p parcel) body() string {
	number := strconv.Itoa(p.number)
	return number + strings.Repeat(" ", max(p.size-len(number), 0))
}

// crossing is a cell. Its virtual host exists at both brokers.
type crossing struct {
	carrier
	t          *testing.T
	vhost      string
	home, peer *brokertest.Site // home is the Millrace that runs a bridge
	from, to   *brokertest.Site // the same two
	limit      int              // of the destination, in bytes
	proxy      *brokertest.Proxy

	sent     []parcel
	seen     map[int]bool
	repeated int
}

func TestCarry(t *testing.T) {
	start := func(limit int) *brokertest.Site {
		return brokertest.StartSite(t, nil, "--stream", "127.0.0.1:0", "--mqtt", "127.0.0.1:0", "--max-message-size", strconv.Itoa(limit))
	}
	pusher, puller := start(16*peerLimit), start(pullerLimit)
	var peer *brokertest.Site
	if stockPeers {
		peer = brokertest.StartRabbitMQSite(t, brokertest.NeedsRabbitMQ(t), brokertest.NewAuthority(t), fmt.Sprint("max_message_size = ", peerLimit))
	} else {
		peer = start(peerLimit)
	}
	t.Run("stream migration", func(t *testing.T) { migrateStream(t, peer, pusher) })
	var cells atomic.Int32
	for _, w := range waysAcross() {
		if w.needsMillrace && stockPeers {
			continue
		}
		columns := carryObstacles
		if w.follows {
			columns = slices.Concat(columns, streamObstacles)
		}
		for _, o := range columns {
			name := w.name + "/" + o.name
			if reason := w.notFor[o.name]; reason != "" {
				t.Logf("%s does not apply: %s", name, reason)
				continue
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c := &crossing{t: t, vhost: fmt.Sprint("cell", cells.Add(1)), peer: peer, seen: map[int]bool{}}
				c.home, c.from, c.to, c.limit = pusher, pusher, peer, peerLimit
				if w.pulls {
					c.home, c.from, c.to, c.limit = puller, peer, puller, pullerLimit
				}
				c.peer.AddVHost(t, c.vhost)
				c.home.AddVHost(t, c.vhost)
				c.carrier = w.open(c)
				o.play(c)
			})
		}
	}
}

// via returns the address of a proxy for one of the peer's listeners. Obstacles slow it down and cut it.
func (c *crossing) via(address string) string {
	c.proxy = brokertest.StartProxy(c.t, address)
	return c.proxy.Address
}

// send numbers copies of a parcel, and puts them at the source.
func (c *crossing) send(count int, like parcel) []parcel {
	first := len(c.sent)
	for range count {
		like.number = len(c.sent)
		c.sent = append(c.sent, like)
	}
	c.put(c.sent[first:]...)
	return slices.Clone(c.sent[first:])
}

func (c *crossing) await(what string, done func() bool) {
	c.t.Helper()
	defer func() {
		if c.t.Failed() && c.trouble != nil {
			c.t.Logf("%d messages have arrived; the carrier says %q", len(c.seen), c.trouble())
		}
	}()
	brokertest.EventuallyWithin(c.t, *carryTimeout, what, done)
}

func (c *crossing) goOn() {
	if c.resume != nil {
		c.resume()
	}
}

// wantAcross is the promise: these parcels arrive intact, with no gap and in order. Only failures cause repeats, and only a few.
func (c *crossing) wantAcross(failures int, want []parcel) {
	c.t.Helper()
	c.await("the messages at the destination", func() bool {
		for _, body := range c.arrived() {
			switch n, err := strconv.Atoi(strings.TrimSpace(body)); {
			case err != nil || n >= len(c.sent) || body != c.sent[n].body():
				c.t.Fatalf("a damaged message of %d bytes has arrived: %.20q", len(body), body)
			case c.seen[n]:
				c.repeated++
			case len(want) == 0 || n != want[0].number:
				c.t.Fatalf("message %d has arrived out of turn, with %d still to come", n, len(want))
			default:
				c.seen[n], want = true, want[1:]
			}
		}
		return len(want) == 0
	})
	if failures > 0 && c.resent != nil {
		c.await(fmt.Sprintf("a resend by the source for each of %d repeats", c.repeated), func() bool { return c.repeated <= c.resent() })
	} else if c.repeated > failures*c.repeats {
		c.t.Errorf("%d messages were repeated; want at most %d", c.repeated, failures*c.repeats)
	}
}

// wantSetAside is the promise for the other parcels: each is kept once, and intact.
func (c *crossing) wantSetAside(want []parcel) {
	c.t.Helper()
	c.await("the messages that are set aside", func() bool {
		return slices.EqualFunc(c.setAside(), want, func(body string, p parcel) bool { return body == p.body() })
	})
}
