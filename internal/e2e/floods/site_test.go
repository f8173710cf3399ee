package floods_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m)) }

// memory is the size of the broker's control group.
const memory = 256 << 20

// flooder is the name and the password of the user who floods, and the name of its virtual host. The user has the tags management and
// policymaker, and every permission in that virtual host. An MQTT client logs in as "flooder:flooder".
const flooder = "flooder"

// site is a broker with little memory, and a well-behaved client in the virtual host "/".
type site struct {
	*brokertest.Broker // connects as guest
	t                  *testing.T
	httpAddress        string
	mqttAddress        string
	flags              []string
	stopNeighbour      func()
}

// newSite starts a site. The test fails if the broker runs out of memory, raises its memory alarm or stops serving the well-behaved client.
func newSite(t *testing.T, flags ...string) *site {
	t.Helper()
	brokertest.NeedsProcess(t)
	s := &site{t: t, httpAddress: fmt.Sprint("127.0.0.1:", brokertest.FreePort(t)), mqttAddress: fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))}
	s.flags = append([]string{"--http", s.httpAddress, "--mqtt", s.mqttAddress}, flags...)
	s.start(t.TempDir())
	s.mustAsk("PUT", "/vhosts/"+flooder, `{}`)
	s.mustAsk("PUT", "/users/"+flooder, `{"password":"`+flooder+`","tags":"management,policymaker"}`)
	s.mustAsk("PUT", "/permissions/"+flooder+"/"+flooder, `{"configure":".*","write":".*","read":".*"}`)
	return s
}

func (s *site) start(dir string) {
	s.t.Helper()
	b := brokertest.StartConfined(s.t, memory, dir, s.flags...)
	stopNeighbour := startNeighbour(s.t, b.URL)
	stopped := false
	s.Broker, s.stopNeighbour = b, func() {
		if !stopped {
			stopped = true
			stopNeighbour()
			checkMemory(s.t, b)
		}
	}
	s.t.Cleanup(s.stopNeighbour)
}

// restart stops the broker cleanly and starts it again with the same memory.
func (s *site) restart() {
	s.t.Helper()
	s.stopNeighbour()
	if code := s.Stop(); code != 0 {
		s.t.Fatalf("clean stop: exit code %d", code)
	}
	s.start(s.Dir)
}

// asFlooder returns the broker as the flooder connects to it over AMQP.
func (s *site) asFlooder() *brokertest.Broker { return s.As(flooder, flooder, flooder) }

// ask sends a request to the HTTP API as a user whose password is its name. path follows /api.
func (s *site) ask(user, method, path, body string) (status int, answer string) {
	s.t.Helper()
	client := apitest.Client{URL: "http://" + s.httpAddress + "/api", HTTP: http.Client{Timeout: brokertest.Timeout}}
	got := client.As(user, user).Do(s.t, method, path, body)
	return got.StatusCode, got.Text
}

// mustAsk sends a request as the administrator, and fails the test if it is refused.
func (s *site) mustAsk(method, path, body string) string {
	s.t.Helper()
	status, answer := s.ask("guest", method, path, body)
	if status >= 300 {
		s.t.Fatalf("%s %s: %d %s", method, path, status, answer)
	}
	return answer
}

var anonymous = regexp.MustCompile(`RssAnon:\s+(\d+) kB`)

// checkMemory fails the test if the broker has died, has raised its memory alarm or holds more than its memory. The last check matters
// only where no control group could be made.
func checkMemory(t *testing.T, b *brokertest.Broker) {
	if !b.Running() {
		t.Errorf("the broker has ended: %v", b.Cmd.ProcessState)
		return
	}
	if strings.Contains(b.Stderr.String(), "low on memory") {
		t.Error("the memory alarm blocked the publishers of all virtual hosts")
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.PID()))
	found := anonymous.FindSubmatch(status)
	if found == nil {
		t.Errorf("no memory figure in the broker's status: %v", err)
		return
	}
	kiB, _ := strconv.Atoi(string(found[1]))
	t.Logf("the broker holds %d MiB", kiB>>10)
	if kiB<<10 > memory {
		t.Errorf("the broker holds more than %d MiB", memory>>20)
	}
}

// startNeighbour starts the well-behaved client. It keeps making round trips, and one more after stop is called.
func startNeighbour(t *testing.T, url string) (stop func()) {
	stopping, result := make(chan struct{}), make(chan error, 1)
	go func() {
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for last := false; ; {
			if err := roundTrip(url); err != nil || last {
				result <- err
				return
			}
			select {
			case <-stopping:
				last = true
			case <-tick.C:
			}
		}
	}()
	return func() {
		close(stopping)
		if err := brokertest.Await(t, "the client of the other virtual host", result).Value; err != nil {
			t.Errorf("the client of the other virtual host: %v", err)
		}
	}
}

// roundTrip connects, declares and binds a queue, publishes a message and receives it.
func roundTrip(url string) error {
	conn, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	if err != nil {
		return err
	}
	if err := ch.QueueBind(q.Name, q.Name, "amq.direct", false, nil); err != nil {
		return err
	}
	deliveries, err := ch.Consume(q.Name, "", true, false, false, false, nil)
	if err != nil {
		return err
	}
	if err := ch.Publish("amq.direct", q.Name, false, false, brokertest.Persistent("hello")); err != nil {
		return err
	}
	if d := <-deliveries; string(d.Body) != "hello" {
		return fmt.Errorf("received %q", d.Body)
	}
	return nil
}

// A site that nobody floods passes, also across a restart.
func TestQuietSite(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.asFlooder().Connect(t).Declare("q", brokertest.QueueSpec{Durable: true})
	s.restart()
	if status, answer := s.ask(flooder, "GET", "/queues/"+flooder+"/q", ""); status != http.StatusOK {
		t.Errorf("the flooder's queue: %d %s", status, answer)
	}
}
