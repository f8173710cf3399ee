package federation_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/rig"
)

type object = map[string]any

// node is a broker in the test's process, with a client in confirm mode.
type node struct {
	*rig.Server
	*brokertest.Client
}

func startNode(t *testing.T, name string) *node {
	t.Helper()
	s := rig.Start(t, rig.Options{})
	s.API().Call(t, "PUT", "/api/cluster-name", object{"name": name}, nil)
	return nodeOf(t, s)
}

func nodeOf(t *testing.T, s *rig.Server) *node {
	t.Helper()
	n := &node{s, (&brokertest.Broker{URL: uriOf(s.AMQP)}).Connect(t)}
	n.ConfirmMode()
	return n
}

func uriOf(address string) string { return "amqp://guest:guest@" + address }

func (n *node) put(path string, body any) {
	n.T.Helper()
	n.API().Call(n.T, "PUT", "/api/"+path, body, nil)
}

func (n *node) drop(path string) { n.T.Helper(); n.API().Call(n.T, "DELETE", "/api/"+path, nil, nil) }

// upstream sets an upstream in the default virtual host.
func (n *node) upstream(name, address string, settings object) {
	n.T.Helper()
	value := object{"uri": uriOf(address), "reconnect-delay": 1}
	for key, setting := range settings {
		value[key] = setting
	}
	n.put("parameters/federation-upstream/%2F/"+name, object{"value": value})
}

// federate declares exchange "x" and has it federated from all upstreams.
func (n *node) federate(kind string, arguments amqp.Table) {
	n.T.Helper()
	n.Must(n.ExchangeDeclare("x", kind, true, false, false, false, arguments))
	n.put("policies/%2F/federate", object{"pattern": "^x$", "apply-to": "exchanges", "definition": object{"federation-upstream-set": "all"}})
}

// subscribe declares a durable queue, and binds it to exchange "x".
func (n *node) subscribe(queue string, keys ...string) {
	n.T.Helper()
	n.Declare(queue, brokertest.QueueSpec{Durable: true})
	for _, key := range keys {
		n.Bind(queue, key, "x", nil)
	}
}

func (n *node) publish(key string, bodies ...string) {
	n.T.Helper()
	for _, body := range bodies {
		n.SendConfirmed("x", key, brokertest.Persistent(body))
	}
}

type linkStatus struct {
	Name, State, Cause string
	Failures           int
}

func (n *node) links() (links []linkStatus) {
	n.T.Helper()
	n.API().Call(n.T, "GET", "/api/bridges", nil, &links)
	return slices.DeleteFunc(links, func(l linkStatus) bool { return l.State == "unused" })
}

// await polls until got returns want.
func await(t testing.TB, what, want string, got func() string) {
	t.Helper()
	var last string
	defer func() {
		if last != want {
			t.Logf("%s: got %s, want %s", what, last, want)
		}
	}()
	brokertest.Eventually(t, what, func() bool { last = got(); return last == want })
}

// wantLink waits until the node's only link has a state, and a cause that contains a text.
func (n *node) wantLink(state, cause string) {
	n.T.Helper()
	await(n.T, "link", state+": "+cause, func() string {
		links := n.links()
		if len(links) == 1 && links[0].State == state && strings.Contains(links[0].Cause, cause) && (cause == "") == (links[0].Cause == "") {
			return state + ": " + cause
		}
		return fmt.Sprint(links)
	})
}

// wantBound waits until exchange "x" has exactly these bindings to internal exchanges. Each is written as "cluster letter key".
func (n *node) wantBound(want ...string) {
	n.T.Helper()
	slices.Sort(want)
	await(n.T, "bindings", fmt.Sprintf("%q", want), func() string {
		var bindings []struct {
			Source, Destination string
			Key                 string `json:"routing_key"`
		}
		n.API().Call(n.T, "GET", "/api/bindings/%2F", nil, &bindings)
		var got []string
		for _, b := range bindings {
			if rest, ok := strings.CutPrefix(b.Destination, "federation: x -> "); ok && b.Source == "x" {
				got = append(got, rest+" "+b.Key)
			}
		}
		slices.Sort(got)
		return fmt.Sprintf("%q", got)
	})
}

// wantLeft waits until links have exactly these queues and exchanges at the node.
func (n *node) wantLeft(want ...string) {
	n.T.Helper()
	await(n.T, "queues and exchanges", fmt.Sprintf("%q", want), func() string {
		var got []string
		for _, path := range []string{"queues", "exchanges"} {
			var all []struct{ Name string }
			n.API().Call(n.T, "GET", "/api/"+path, nil, &all)
			for _, o := range all {
				if rest, ok := strings.CutPrefix(o.Name, "federation: x -> "); ok {
					got = append(got, rest)
				}
			}
		}
		return fmt.Sprintf("%q", got)
	})
}

// wantOnly checks that a queue gets these messages, and has no others then.
func (n *node) wantOnly(queue string, bodies ...string) []amqp.Delivery {
	n.T.Helper()
	got := n.WantBodies(queue, bodies...)
	n.Must(got[len(got)-1].Ack(true))
	if n.Ready(queue) > 0 {
		n.T.Fatalf("queue %q also has %q", queue, n.Fetch(queue).Body)
	}
	return got
}

// pair starts two brokers. Queue "q" of the second gets what is published to the first with a key of "a.#".
func pair(t *testing.T, settings object) (up, down *node) {
	t.Helper()
	up, down = startNode(t, "up"), startNode(t, "down")
	down.upstream("u", up.AMQP, settings)
	down.federate("topic", nil)
	down.subscribe("q", "a.#")
	down.wantLink("running", "")
	up.wantBound("down B a.#")
	return up, down
}

var linkQueuePath = "queues/%2F/" + url.PathEscape("federation: x -> down")
