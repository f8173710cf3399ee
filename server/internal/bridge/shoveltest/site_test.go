package shoveltest_test

import (
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

type object = map[string]any

// site is a server with a client of guest's.
type site struct {
	*rig.Server
	*brokertest.Client
	t *testing.T
}

func newSite(t *testing.T, cfg server.Config) *site {
	t.Helper()
	cfg.LoginWait = -1
	return connect(t, rig.Start(t, rig.Options{Config: cfg}))
}

func connect(t *testing.T, running *rig.Server) *site {
	t.Helper()
	s := &site{Server: running, t: t}
	s.Client = (&brokertest.Broker{URL: s.uri("guest")}).Connect(t)
	s.ConfirmMode()
	return s
}

func (s *site) restart() *site { return connect(s.t, s.Restart(s.t)) }

// uri logs in as a user, whose password is its name.
func (s *site) uri(user string) string { return "amqp://" + user + ":" + user + "@" + s.AMQP }

// addUser adds a user whose password is its name.
func (s *site) addUser(name, tags string) {
	s.t.Helper()
	s.API().Call(s.t, "PUT", "/api/users/"+name, object{"password": name, "tags": tags}, nil)
	s.permit(name, ".*", ".*")
}

func (s *site) permit(user, write, read string) {
	s.t.Helper()
	s.API().Call(s.t, "PUT", "/api/permissions/%2F/"+user, object{"configure": ".*", "write": write, "read": read}, nil)
}

// fill declares a durable queue if it is missing, and publishes to it.
func (s *site) fill(queue string, bodies ...string) {
	s.t.Helper()
	_, err := s.QueueDeclare(queue, true, false, false, false, nil)
	s.Must(err)
	s.publish("", queue, bodies...)
}

func (s *site) publish(exchange, key string, bodies ...string) {
	s.t.Helper()
	for i, body := range bodies {
		if i < len(bodies)-1 {
			s.SendMessage(exchange, key, brokertest.Persistent(body))
		} else {
			s.SendConfirmed(exchange, key, brokertest.Persistent(body))
		}
	}
}

// take waits for these messages in a queue, and removes them.
func (s *site) take(queue string, bodies ...string) {
	s.t.Helper()
	got := s.WantBodies(queue, bodies...)
	s.Must(got[len(got)-1].Ack(true))
}

func numbered(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}

// tryShovel sets the shovel s. Its settings are those of one from the local queue from to the local queue to, with changes; nil removes a key.
func (s *site) tryShovel(user string, changes object) (status int, answer string) {
	s.t.Helper()
	value := object{"src-uri": "amqp://", "src-queue": "from", "dest-uri": "amqp://", "dest-queue": "to", "reconnect-delay": 1}
	maps.Copy(value, changes)
	maps.DeleteFunc(value, func(_ string, v any) bool { return v == nil })
	got := s.API().As(user, user).Do(s.t, "PUT", "/api/parameters/shovel/%2F/s", object{"value": value})
	return got.StatusCode, got.Text
}

func (s *site) setShovel(user string, changes object) {
	s.t.Helper()
	if status, answer := s.tryShovel(user, changes); status >= 300 {
		s.t.Fatalf("%d %s", status, answer)
	}
}

// shown is a shovel as the API shows it.
type shown struct {
	State, Cause                  string
	Forwarded, Backlog, Remaining int
	Pending                       int
	To                            struct{ URI string }
}

// awaitThat waits for a status of the shovel. One that does not exist has the zero status.
func (s *site) awaitThat(what string, ok func(shown) bool) (last shown) {
	s.t.Helper()
	done := false
	defer func() {
		if !done {
			s.t.Logf("last status: %+v", last)
		}
	}()
	brokertest.Eventually(s.t, what, func() bool {
		var all []shown
		s.API().Call(s.t, "GET", "/api/bridges", nil, &all)
		last = append(all, shown{})[0]
		done = ok(last)
		return done
	})
	return last
}

func (s *site) awaitRunning() shown {
	s.t.Helper()
	return s.awaitThat("a running shovel", func(b shown) bool { return b.State == "running" })
}

func (s *site) awaitCause(text string) shown {
	s.t.Helper()
	return s.awaitThat("the cause "+text, func(b shown) bool { return b.State != "running" && strings.Contains(b.Cause, text) })
}

func (s *site) awaitForwarded(n int) shown {
	s.t.Helper()
	return s.awaitThat("forwarded messages", func(b shown) bool { return b.Forwarded == n })
}

func (s *site) awaitGone() {
	s.t.Helper()
	s.awaitThat("the end of the shovel", func(b shown) bool { return b.State == "" })
}
