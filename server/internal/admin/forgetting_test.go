package admin_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/bytesearch"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin"
	"github.com/millrace-mq/millrace/server/internal/admin/metrics"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	mqttfront "github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// audited is a broker in fake time, with the API and MQTT, whose files and answers a test searches.
type audited struct {
	*fixture
	core     *coretest.Fixture
	client   *coretest.Client
	pages    *metrics.Handler
	serve    func(net.Conn)
	stopMQTT func()
}

func newAudited(t *testing.T, cfg broker.Config) *audited {
	cfg.RetainBytes, cfg.UndoTime, cfg.KeepsAudit, cfg.KeepUnroutable = 1<<30, 24*time.Hour, true, true
	cfg.CheckpointEvery, cfg.Alarms = 5*time.Second, alarm.Config{Every: time.Hour}
	a := &audited{core: coretest.OpenWith(t, cfg).UseHeaders()}
	a.attach()
	t.Cleanup(func() { a.stopMQTT() })
	return a
}

func (a *audited) attach() {
	b := a.core.Broker
	server, err := mqttfront.New(mqttfront.Config{Anonymous: access.Credentials{Name: "guest", Password: "guest"}}, b)
	a.core.Succeeds(err)
	var conns frontend.Group
	var running sync.WaitGroup
	shared := frontend.NewConfig(b, &conns, slog.New(slog.DiscardHandler))
	a.serve = func(c net.Conn) { running.Go(func() { server.Serve(&shared, c) }) }
	a.stopMQTT = func() {
		server.Stop()
		conns.Stop()
		running.Wait()
		conns.Wait()
		server.Wait()
	}
	a.fixture, a.client = fixtureOf(a.core.TB, b), a.core.Client()
	cfg := a.api.Config
	cfg.MQTT = server
	cfg.LogTool = func(_ context.Context, _ *logquery.Query, emit logquery.Emit) error { // a republish asks for the message's queues
		return emit(logquery.Frame{Hit: &logquery.Hit{}})
	}
	a.handler, a.pages = admin.New(cfg), metrics.New(metrics.Config{Broker: b, Monitor: cfg.Monitor, MQTT: func() metrics.MQTT { return metrics.MQTT{} }})
}

func (a *audited) restart() {
	a.stopMQTT()
	a.core.Restart()
	a.attach()
}

// loopbackPipe is a pipe that guest may log in through.
type loopbackPipe struct{ net.Conn }

func (loopbackPipe) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1000}
}

func (a *audited) device(id string, options ...mqtttest.Option) *mqtttest.Client {
	ours, theirs := net.Pipe()
	a.serve(loopbackPipe{theirs})
	c := mqtttest.NewClient(a.core.TB, ours, mqtt.V5, time.Minute)
	c.Connect(id, options...)
	return c
}

// retain publishes a retained message, which expires unless seconds is 0.
func (a *audited) retain(topic, payload string, seconds uint32) {
	m := mqtt.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, Retain: true}
	if seconds > 0 {
		m.Properties = m.Properties.AppendNumber(mqtt.MessageExpiry, seconds)
	}
	c := a.device("sensor")
	c.Publish(m)
	c.Disconnect()
}

func (a *audited) restartCounter(name, producer string) {
	a.client.Durable(name)
	for i, sequence := range []int64{1, 2, 3, 1} {
		headers := amqp.Table{"x-producer": producer, "x-sequence": sequence}
		a.client.Post("", name, amqp.Properties{DeliveryMode: amqp.Persistent, Headers: headers}, fmt.Sprint(i))
	}
}

// places returns the files and the answers that have a text.
func (a *audited) places(text string) []string {
	a.Helper()
	synctest.Wait()
	found, err := bytesearch.Files(text, a.core.Config.Data)
	a.core.Succeeds(err)
	for _, path := range []string{
		"attention", "overview", "queues", "exchanges", "bindings", "consumers", "connections", "definitions", "disk", "transactions",
		"mqtt-sessions", "mqtt-subscriptions", "mqtt-retained", "auth/attempts/" + a.broker.NodeName() + "/source",
	} {
		if strings.Contains(a.want(200, "GET", "/api/"+path, ""), text) {
			found = append(found, "/api/"+path)
		}
	}
	for _, path := range []string{"/metrics/per-object", "/metrics/detailed?family=queue_exchange_metrics"} {
		w := httptest.NewRecorder()
		a.pages.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		if strings.Contains(w.Body.String(), text) {
			found = append(found, path)
		}
	}
	return found
}

// marked is a table whose rows each put a marker somewhere.
type marked map[string]func(a *audited, marker string)

// put runs the rows, and returns their markers once each can be found.
func (rows marked) put(a *audited) map[string]string {
	markers := make(map[string]string)
	for name, row := range rows {
		markers[name] = rand.Text()
		row(a, markers[name])
	}
	a.core.FlushJournal()
	a.core.Checkpoint()
	a.wantFound(markers, true)
	return markers
}

func (a *audited) wantFound(markers map[string]string, want bool) {
	a.Helper()
	for name, marker := range markers {
		if found := a.places(marker); len(found) > 0 != want {
			a.Errorf("%s: the marker is in %q", name, found)
		}
	}
}

var partsOfMessages = marked{
	"the key of an unroutable message": func(a *audited, m string) { a.client.Post("amq.topic", m, coretest.Persistent, "") },
	"the key of an unroutable message in a transaction": func(a *audited, m string) {
		c := a.core.Client()
		a.core.Succeeds(c.Ch.SelectTx())
		c.Post("amq.topic", m, coretest.Persistent, "")
		a.core.Succeeds(c.Ch.Commit())
	},
	"the topic of a retained message": func(a *audited, m string) { a.retain(m, "on", 0) },
	"a producer that has restarted":   func(a *audited, m string) { a.restartCounter("counted", m) },
	"a deduplication key": func(a *audited, m string) {
		a.client.Deduplicating("unique", coretest.ByCache(10))
		a.client.Post("", "unique", coretest.Keyed(m), "first")
		a.client.Post("", "unique", coretest.Keyed(m), "duplicate")
	},
	"a group's key": func(a *audited, m string) {
		a.client.DurableWith("groups", amqp.Table{"x-group-header": "customer"})
		a.client.SendWith("groups", "order", amqp.Table{"customer": m})
	},
	"the key of a message that an operator has published again": func(a *audited, m string) {
		a.client.DurableBound("amq.fanout", a.client.Durable("again"), "")
		a.client.Post("amq.fanout", m, coretest.Persistent, "twice")
		a.want(200, "POST", "/api/exchanges/%2F/amq.fanout/republish", fmt.Sprintf(`{"record":%d,"payload":"edited","payload_encoding":"string"}`, a.messagesWith(m)[0].LSN))
	},
}

// messagesWith returns the messages that have a text.
func (a *audited) messagesWith(text string) (found []segment.Erased) {
	a.core.Succeeds(a.core.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		if r.Kind() == segment.KindPublish && strings.Contains(string(r), text) {
			found = append(found, segment.Erased{LSN: r.LSN(), Time: r.Time()})
		}
	}))
	return found
}

func (a *audited) erase(listed []segment.Erased) {
	_, err := a.broker.Eraser.Erase(a.Context(), listed, a.broker.Log().Last(), access.Author{User: "guest"})
	a.core.Succeeds(err)
	coretest.Elapse(30 * time.Second)
	coretest.Want(a, "unfinished erasures", len(a.broker.Eraser.Unfinished()), 0)
}

func TestNothingShowsAPartOfAnErasedMessage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAudited(t, broker.Config{})
		a.client.Post("amq.topic", "bystander", coretest.Persistent, "")
		markers := partsOfMessages.put(a)
		var listed []segment.Erased
		for _, marker := range markers {
			listed = append(listed, a.messagesWith(marker)...)
		}
		a.erase(listed)
		a.wantFound(markers, false)
		if got := a.want(200, "GET", "/api/attention", ""); !strings.Contains(got, "bystander") || !strings.Contains(got, "sequence-restarted") {
			t.Errorf("other findings are gone too: %s", got)
		}
	})
}

func TestAnErasureForgetsTheKeysThatTheLogLacks(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(200, "POST", "/api/exchanges/%2F/amq.topic/publish", `{"properties":{},"routing_key":"ann","payload":"","payload_encoding":"string"}`)
	shown := func() bool { return strings.Contains(f.want(200, "GET", "/api/attention", ""), `"ann"`) }
	coretest.Want(t, "shown before", shown(), true)
	if _, err := f.broker.Eraser.Erase(t.Context(), nil, f.broker.Log().Last(), access.Author{}); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "shown afterwards", shown(), false)
}

// The things in this table end at once, or within a few seconds.
var endedThings = marked{
	"the key of an unroutable message": partsOfMessages["the key of an unroutable message"],
	"an expired retained message":      func(a *audited, m string) { a.retain(m, m, 3) },
	"a retained message that an operator has deleted": func(a *audited, m string) {
		a.retain(m, m, 0)
		a.want(200, "DELETE", "/api/mqtt-retained/%2F?filter="+m, "")
	},
	"an expired session with its will and its message": func(a *audited, m string) {
		c := a.device(m, func(c *mqtt.Connect) {
			c.Clean, c.Properties = false, c.Properties.AppendNumber(mqtt.SessionExpiry, 3)
			c.Will = &mqtt.Will{Topic: []byte("wills/" + m), Payload: []byte(m), Properties: mqtt.Properties(nil).AppendNumber(mqtt.WillDelay, 3600)}
		})
		c.Subscribe(mqtttest.Filter("inbox/"+m, 1))
		a.core.Succeeds(c.Close())
		synctest.Wait()
		a.client.Post("amq.topic", "inbox."+m, coretest.Persistent, m)
	},
	"an expired message behind the head": func(a *audited, m string) {
		a.client.SendConfirmed(a.client.Durable("waiting"), "head")
		a.client.Post("", "waiting", amqp.Properties{DeliveryMode: amqp.Persistent, Expiration: "3000"}, m)
	},
	"the key of a duplicate": func(a *audited, m string) {
		partsOfMessages["a deduplication key"](a, m)
		a.client.Empty("unique")
	},
	"a producer that has restarted": func(a *audited, m string) {
		a.restartCounter("counted", m)
		a.client.Empty("counted")
	},
	"a decided transaction": func(a *audited, m string) {
		a.client.HoldEach(a.client.Durable("held"), m)
		a.client.RollBackEach(m)
	},
	"a transaction that an operator has decided": func(a *audited, m string) {
		a.client.HoldEach(a.client.Durable("held"), m)
		for _, open := range a.wantTransactions("", m).Items {
			a.want(200, "POST", open.path()+"/rollback", "")
		}
	},
	"a deleted queue": func(a *audited, m string) {
		a.client.Durable(m)
		a.core.Checkpoint()
		a.want(204, "DELETE", "/api/queues/%2F/"+m, "")
	},
	"a queue that was restored, and deleted again": func(a *audited, m string) {
		a.client.SendConfirmed(a.client.Durable(m), "lost")
		a.client.DiscardQueue(m)
		a.client.UndoLast(m, past.Deletion)
		a.client.MustPurge(m)
		a.client.DiscardQueue(m)
	},
	"a deleted exchange": func(a *audited, m string) {
		a.client.DurableExchange(m, "fanout")
		a.client.Bind(m, a.client.Durable("fed"), "")
		a.client.Post(m, "", coretest.Persistent, "event")
		a.client.Empty("fed")
		a.core.Checkpoint()
		a.core.Succeeds(a.client.DeleteExchange(m, false))
	},
	"a deleted binding": func(a *audited, m string) {
		a.client.Bind("amq.direct", a.client.Durable("bound"), m)
		a.core.Checkpoint()
		a.want(204, "DELETE", "/api/bindings/%2F/e/amq.direct/q/bound/"+m, "")
	},
	"a consumer and its exclusive queue": func(a *audited, m string) {
		c := a.core.Client()
		c.MustConsume(c.Queue(topology.QueueDeclaration{Name: m, Exclusive: true}), queue.Consumer{Tag: m})
		a.core.FlushJournal()
		c.Disconnect()
	},
	"the exchange of a dropped dead letter": func(a *audited, m string) {
		a.client.DeadLettering("rejecting", m, nil)
		a.client.SendConfirmed("rejecting", "poison")
		a.client.Reject(a.client.TakeOne("rejecting").Tag)
		synctest.Wait()
		a.core.Succeeds(coretest.ErrorOf(a.client.DeleteQueue("rejecting", false, false)))
	},
	"the name in a failed login": func(a *audited, m string) {
		if _, err := a.broker.Login(access.Credentials{Name: m, Protocol: "mqtt"}, true); err == nil {
			a.Error("an unknown user has logged in")
		}
	},
	"a queue that was deleted with messages": func(a *audited, m string) {
		a.client.SendConfirmed(a.client.Durable(m), "lost")
		a.client.DiscardQueue(m)
	},
}

// The broker needs the names in this table for as long as the bound, and they end then.
var thingsThatEndLater = marked{
	"a deleted queue with a history-time": func(a *audited, m string) {
		a.core.Policy("^history-", amqp.Table{"history-time": "7d"})
		a.client.SendConfirmed(a.client.Durable("history-"+m), "lost")
		a.core.Checkpoint()
		a.client.DiscardQueue("history-" + m)
	},
	"the publisher of a stream": func(a *audited, m string) {
		a.client.Stream("events", amqp.Table{"x-max-age": "1s"})
		a.publishAs("events", m)
	},
}

var thingsInUse = marked{
	"a queue":            func(a *audited, m string) { a.client.Durable(m) },
	"a retained message": func(a *audited, m string) { a.retain(m, "old", 1); a.retain(m, "new", 0) },
	"a policy":           func(a *audited, m string) { a.core.Policy(m, amqp.Table{"max-length": int64(1)}) },
	"a stream's publisher": func(a *audited, m string) {
		a.client.Stream("kept", nil)
		a.publishAs("kept", m)
	},
}

func (a *audited) publishAs(stream, reference string) {
	c := a.core.Client()
	s, err := c.Ch.FindStream(stream, access.Write)
	a.core.Succeeds(err)
	p, err := s.NewPublisher(reference)
	a.core.Succeeds(err)
	a.core.Succeeds(coretest.ErrorOf(p.Publish([]bundle.Entry{streamtest.Entry(7, []byte("event"))}, a.broker.Now())))
	c.MustFlush()
}

func TestTheBoundOnTheHistoryCoversKeysAndNames(t *testing.T) {
	const bound, delay = 4 * time.Minute, time.Minute
	for name, interrupt := range map[string]func(*audited){"idle": func(*audited) {}, "restart": (*audited).restart} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				a := newAudited(t, broker.Config{MaxHistoryTime: bound})
				kept, ended, later := thingsInUse.put(a), endedThings.put(a), thingsThatEndLater.put(a)
				ended["an index that was set aside"] = rand.Text()
				aside := filepath.Join(a.core.Config.Data, "index.damaged-20260101T000000.000")
				a.core.Succeeds(os.Mkdir(aside, 0o700), os.WriteFile(filepath.Join(aside, "000001.log"), []byte(ended["an index that was set aside"]), 0o600))
				interrupt(a)
				coretest.Elapse(bound + delay)
				a.wantFound(ended, false)
				coretest.Elapse(bound + delay)
				a.wantFound(later, false)
				a.wantFound(kept, true)
				_, known := a.core.Host().QueueNamed("kept").AsStream().State().Sequence(kept["a stream's publisher"])
				coretest.Want(t, "the stream knows its publisher", known, true)

				trail := a.core.Tool("audit", "--data", a.core.Config.Data)
				for _, entry := range []string{"queue.delete (forgotten) in vhost /", "transaction.rollback (forgotten)", "mqtt.delete-retained (forgotten) in vhost /, 1 message"} {
					if !strings.Contains(trail, entry) {
						t.Errorf("the audit trail lacks %q:\n%s", entry, trail)
					}
				}
				a.core.Tool("log", "cat", "--data", a.core.Config.Data)
				coretest.Elapse(bound + delay)
				last := a.broker.Log().Last()
				coretest.Elapse(bound)
				coretest.Want(t, "the last record of the idle broker", a.broker.Log().Last(), last)
			})
		})
	}
}

func TestADeletedQueueKeepsItsNameWithinTheBound(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{MaxHistoryTime: time.Hour, UndoTime: time.Hour, RetainBytes: 1, KeepsAudit: true})
	f.Checkpoint()
	c := f.Client()
	c.SendConfirmed(c.Durable("orders"), "lost")
	c.DiscardQueue("orders")
	f.OutliveHistory()
	f.Compacted()
	if got := f.Tool("log", "cat", "--data", f.Config.Data, "--queue", "orders"); !strings.Contains(got, "lost") {
		t.Errorf("the log tools do not find the message: %s", got)
	}
	c.UndoLast("orders", past.Deletion)
	coretest.Want(t, "restored messages", c.Ready("orders"), 1)
}

func TestRetainedMessagesExpireWithoutASubscriber(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAudited(t, broker.Config{})
		wantAfter := func(wait time.Duration, topics int) {
			t.Helper()
			coretest.Elapse(wait)
			coretest.Want(t, "retained messages", len(get[[]object](a.fixture, "/api/mqtt-retained")), topics)
		}
		a.retain("lasting", "old", 5)
		a.retain("lasting", "new", 0)
		before := a.core.ObjectMemory()
		a.retain("late", "old", 5)
		a.retain("late", "new", 60)
		a.retain("soon", "new", 10)
		wantAfter(9*time.Second, 3)
		wantAfter(2*time.Second, 2)
		a.restart()
		wantAfter(48*time.Second, 2)
		wantAfter(2*time.Second, 1)
		coretest.Want(t, "memory", a.core.ObjectMemory(), before)
	})
}
