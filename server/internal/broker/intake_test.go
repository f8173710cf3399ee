package broker_test

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// withFakeTime runs a test with fake time, on a broker that can undo and rescue.
func withFakeTime(t *testing.T, test func(t *testing.T, f *fixture, c *client)) {
	mqtt := access.TopicQueues{Exchange: "amq.topic", Prefixes: []string{"mqtt-"}}
	withCheckBacks(t, broker.Config{RetainBytes: 1 << 20, KeepUnroutable: true, TopicQueues: mqtt}, test)
}

// passingTo returns the arguments of a queue that dead-letters to another, with more of them.
func passingTo(target string, more amqp.Table) amqp.Table {
	arguments := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
	maps.Copy(arguments, more)
	return arguments
}

// spilling declares a queue that dead-letters what exceeds most messages.
func (c *client) spilling(name string, most int32, overflow string) {
	c.f.Helper()
	c.durableWith(name, passingTo(overflow, amqp.Table{"x-max-length": most, "x-overflow": "reject-publish-dlx"}))
}

// rejectAll rejects a queue's messages with one nack, and waits for the dead-letter worker.
func (c *client) rejectAll(name string) {
	c.f.Helper()
	c.drain(name)
	c.ch.Settle(0, 0, true, queue.Rejected)
	c.flush()
	synctest.Wait()
}

func (c *client) drops() (notices []string) {
	for _, d := range c.VHost().Dropped.Recent(c.f.broker.Now()) {
		notices = append(notices, fmt.Sprint(d.Messages, " ", d.Cause, ": ", d.Command("/")))
	}
	return notices
}

// waysIn are the paths by which messages reach the queue "q" in one batch.
var waysIn = map[string]func(c *client, p amqp.Properties, bodies []string){
	"publish": func(c *client, p amqp.Properties, bodies []string) { c.postAll(c.ch, "", "q", p, bodies) },
	"reject": func(c *client, p amqp.Properties, bodies []string) {
		c.durableWith("source", passingTo("q", nil))
		c.postAll(c.ch, "", "source", p, bodies)
		c.rejectAll("source")
	},
	"expiry": func(c *client, p amqp.Properties, bodies []string) {
		c.durableWith("source", passingTo("q", amqp.Table{"x-message-ttl": int32(10)}))
		c.postAll(c.ch, "", "source", p, bodies)
	},
	"overflow": func(c *client, p amqp.Properties, bodies []string) {
		c.spilling("source", 0, "q")
		c.postAll(c.ch, "", "source", p, bodies)
	},
	"drop-head": func(c *client, p amqp.Properties, bodies []string) {
		c.durableWith("source", passingTo("q", amqp.Table{"x-max-length": int32(0)}))
		c.postAll(c.ch, "", "source", p, bodies)
	},
	"at least once": func(c *client, p amqp.Properties, bodies []string) {
		c.durableBound("amq.fanout", "other", "")
		c.bind("amq.fanout", "q", "")
		c.insisting("source", "amq.fanout")
		c.postAll(c.ch, "", "source", p, bodies)
		c.rejectAll("source")
	},
	"deletion": func(c *client, p amqp.Properties, bodies []string) {
		c.durableWith("source", passingTo("q", amqp.Table{"x-dead-letter-on-delete": true}))
		c.postAll(c.ch, "", "source", p, bodies)
		c.discardQueue("source")
	},
	"move": func(c *client, p amqp.Properties, bodies []string) {
		c.postAll(c.ch, "", c.durable("source"), p, bodies)
		c.moveTo("source", "q")
	},
	"delay": func(c *client, p amqp.Properties, bodies []string) {
		c.delayedExchange("later", "fanout", "other", "")
		c.bind("later", "q", "")
		c.postAll(c.ch, "later", "", delay(10, p.Headers), bodies)
	},
	"history": func(c *client, p amqp.Properties, bodies []string) {
		c.exchange(topology.ExchangeDeclaration{Name: "news", Type: "x-recent-history", Arguments: amqp.Table{"x-recent-history-length": int32(100)}})
		c.postAll(c.ch, "news", "", p, bodies)
		c.bind("news", "q", "")
	},
	"bridge":           func(c *client, p amqp.Properties, bodies []string) { c.bridgeAll(p, bodies, false) },
	"confirmed bridge": func(c *client, p amqp.Properties, bodies []string) { c.bridgeAll(p, bodies, true) },
}

// commitsIn are waysIn for transactions, which a full queue refuses as a whole.
var commitsIn = map[string]func(c *client, p amqp.Properties, bodies []string){
	"transaction": func(c *client, p amqp.Properties, bodies []string) {
		tx := c.channel(2)
		c.f.succeeds(tx.SelectTx())
		c.postAll(tx, "", "q", p, bodies)
		c.f.succeeds(tx.Commit())
	},
	"one-phase XA": func(c *client, _ amqp.Properties, bodies []string) { c.f.succeeds(c.workOf("q", bodies...).Commit()) },
	"prepared XA": func(c *client, _ amqp.Properties, bodies []string) {
		c.prepareAs("xa", c.workOf("q", bodies...))
		c.commitEach("xa")
	},
}

func (c *client) postAll(s *broker.Session, exchange, key string, p amqp.Properties, bodies []string) {
	c.f.Helper()
	for _, body := range bodies {
		c.stage(s, exchange, key, p, body)
	}
	c.flush()
}

func (c *client) bridgeAll(p amqp.Properties, bodies []string, confirmed bool) {
	c.f.Helper()
	for _, body := range bodies {
		_, err := c.ch.PublishBridged(publication("", "q", p, body), 0, amqp.Token{}, confirmed)
		c.f.succeeds(err)
	}
	if c.flush(); confirmed {
		want(c.f, "nacks", c.awaitAnswers(uint64(len(bodies))), "")
	}
}

func firstNumbers(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i+1))
	}
	return bodies
}

func TestEveryWayIntoAFullQueueFollowsItsDeadLetters(t *testing.T) { // LEN-04
	for name, enter := range waysIn {
		t.Run(name, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, f *fixture, c *client) {
				c.spilling("q", 2, "second")
				c.spilling("second", 1, c.durable("last"))
				enter(c, persistent, firstNumbers(5))
				elapse(time.Second)
				want(t, "dropped", c.drops(), nil)
				f.crash(loseIndex)
				c = f.client()
				want(t, "messages", []string{c.empty("q"), c.empty("second"), c.empty("last")}, []string{"1 2", "3", "4 5"})
				want(t, "left in the source", c.exists("source") && c.ready("source") > 0, false)
			})
		})
	}
}

func TestReadyConsumerGetsAWholeBatch(t *testing.T) { // LEN-05, TTL-04
	ways := maps.Clone(waysIn)
	maps.Copy(ways, commitsIn)
	for rule, arguments := range map[string]amqp.Table{
		"length": {"x-max-length": int32(2), "x-overflow": "reject-publish"},
		"bytes":  {"x-max-length-bytes": int32(0), "x-overflow": "reject-publish-dlx"},
		"TTL":    {"x-message-ttl": int32(0), "x-max-length": int32(0)},
		"sync":   {"x-message-ttl": int32(0), "x-max-length": int32(0), "x-overflow": "reject-publish", "x-deliver-after-sync": true},
	} {
		for name, enter := range ways {
			t.Run(rule+"/"+name, func(t *testing.T) {
				withFakeTime(t, func(t *testing.T, f *fixture, c *client) {
					worker, bodies := f.client(), firstNumbers(6)
					c.durableWith("q", arguments)
					worker.consume("q", queue.Consumer{Tag: "c"})
					enter(c, persistent, bodies)
					elapse(time.Second)
					want(t, "delivered", worker.received(0), strings.Join(bodies, " "))
				})
			})
		}
	}
}

func TestConsumerTakesOnlyWhatItsLimitsAllow(t *testing.T) { // LEN-03, LEN-05
	for name, row := range map[string]struct {
		consumer        queue.Consumer
		prepare         func(worker *client)
		delivered, left string
	}{
		"prefetch": {consumer: queue.Consumer{Limit: 3}, delivered: "1 2 3", left: "4 5"},
		"paused":   {prepare: func(worker *client) { worker.f.succeeds(worker.PauseQueue("q", true)) }, left: "1 2"},
		"selector": {consumer: queue.Consumer{Arguments: selects("n % 2 = 0")}, delivered: "2 4 6 8", left: "1 3"},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, f *fixture, c *client) {
				worker := f.client()
				c.refusing("q", 2)
				if worker.consume("q", row.consumer); row.prepare != nil {
					row.prepare(worker)
				}
				for i, body := range firstNumbers(8) {
					c.stage(c.ch, "", "q", amqp.Properties{Headers: amqp.Table{"n": int32(i + 1)}}, body)
				}
				c.flush()
				elapse(time.Second)
				want(t, "delivered, and left", []string{worker.received(0), c.drain("q")}, []string{row.delivered, row.left})
			})
		})
	}
}

func TestFullQueueWithGroupsTakesTheHeadOfAFreeGroup(t *testing.T) {
	withFakeTime(t, func(t *testing.T, f *fixture, c *client) {
		worker := f.client()
		c.durableWith("q", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish", "x-message-groups": true})
		worker.consume("q", queue.Consumer{Tag: "c"})
		for _, body := range []string{"a1", "a2", "a3", "b1", "c1", "b2"} {
			c.stage(c.ch, "", "q", amqp.Properties{Headers: amqp.Table{message.HeaderGroupID: body[:1]}}, body)
		}
		c.flush()
		elapse(time.Second)
		want(t, "delivered", worker.received(0), "a1 b1 c1")
		want(t, "ready", c.ready("q"), 1)
	})
}

func TestBatchLargerThanAnOutletMeetsNoLimitUntilTheConsumerStalls(t *testing.T) {
	for name, arguments := range map[string]amqp.Table{
		"reject-publish": {"x-max-length": int32(0), "x-overflow": "reject-publish"},
		"drop-head":      {"x-max-length": int32(0)},
		"TTL":            {"x-message-ttl": int32(0)},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, f *fixture, c *client) {
				const batch = 9000
				worker := f.client() // it sends nothing to its client
				c.durableWith("q", arguments)
				worker.consume("q", queue.Consumer{Tag: "c", NoAck: true})
				for _, pause := range []time.Duration{time.Second, time.Second, time.Minute} {
					elapse(pause)
					c.sendTransient("q", firstNumbers(batch)...)
				}
				elapse(time.Second)
				want(t, "deliveries", len(worker.sink.take()), 2*batch)
			})
		})
	}
}

func TestFullQuorumQueueTakesDeadLetters(t *testing.T) {
	for way, kept := range map[string]string{"reject": "1 2 3", "overflow": "1 2 3", "publish": "1", "at least once": "1", "move": "1"} {
		t.Run(way, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
				c.durableWith("q", amqp.Table{"x-queue-type": "quorum", "x-max-length": int32(1), "x-overflow": "reject-publish"})
				waysIn[way](c, persistent, firstNumbers(3))
				want(t, "messages", c.empty("q"), kept)
			})
		})
	}
}

func TestDeadLetterWaitsInADelayedExchange(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
		c.delayedExchange("later", "fanout", "retries", "")
		c.deadLettering("q", "later", nil)
		c.post("", "q", delay(8000, nil), "job")
		c.rejectAll("q")
		elapse(7 * time.Second)
		want(t, "early", c.ready("retries"), 0)
		elapse(2 * time.Second)
		want(t, "after the delay", c.empty("retries"), "job")
	})
}

func TestMovedDeadLetterStartsAfresh(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
		c.durableWith("first", passingTo("second", amqp.Table{"x-message-ttl": int32(10)}))
		c.durableWith("second", passingTo("end", amqp.Table{"x-message-ttl": int32(10)}))
		c.durable("end")
		c.send("first", "m")
		elapse(time.Second)
		c.moveTo("end", "first") // its x-death names "second", which is no cycle now
		elapse(time.Second)
		deaths, _ := c.header(c.takeOne("end"), "x-death").([]any)
		want(t, "deaths", len(deaths), 2)
		want(t, "count", deaths[0].(amqp.Table)["count"], any(1))
	})
}

func TestMoveOutOfAnOverflowQueueWaitsForRoom(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
		c.spilling("q", 1, c.durable("overflow"))
		c.send("q", "1", "2")
		c.send("overflow", "3")
		c.wantMove("overflow", broker.Address{Queue: "q"}, nil, broker.MoveResult{Refused: 2, Full: []string{"q"}})
		c.moveTo("overflow", c.durable("elsewhere"))
		c.wantMove("elsewhere", broker.Address{Queue: "q"}, nil, broker.MoveResult{Refused: 2, Full: []string{"q"}})
	})
}

func TestUndoRemovesTheDeadLettersOfFullQueues(t *testing.T) {
	for way, kind := range map[string]past.Kind{"reject": past.Rejection, "move": past.Move} {
		t.Run(way, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
				c.durableWith("q", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "amq.fanout"})
				c.durableBound("amq.fanout", "overflow", "")
				c.spilling("bounded", 0, c.durable("last"))
				c.bind("amq.fanout", "bounded", "")
				waysIn[way](c, persistent, firstNumbers(3))
				want(t, "before", []int{c.ready("q"), c.ready("overflow"), c.ready("last")}, []int{1, 2, 2})
				c.undoLast("source", kind)
				want(t, "after", []int{c.ready("source"), c.ready("q"), c.ready("overflow"), c.ready("last")}, []int{3, 0, 0, 0})
			})
		})
	}
}

func TestDroppedDeadLettersAreReportedAndComeBack(t *testing.T) {
	const rescue = ": millrace rescue --yes"
	const undo = ": millrace undo --queue source --kind dead-letter --yes"
	for way, notice := range map[string]string{
		"reject": undo, "expiry": undo, "overflow": rescue, "drop-head": rescue, "deletion": ": millrace undo --queue source --kind delete --yes",
	} {
		t.Run(way, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, f *fixture, c *client) {
				c.refusing("q", 3)
				waysIn[way](c, persistent, firstNumbers(5))
				elapse(2 * time.Minute)
				want(t, "notices", c.drops(), []string{"2 target_full" + notice})
				want(t, "taken", c.empty("q"), "1 2 3")
				switch way {
				case "overflow", "drop-head":
					found, done := c.VHost().CountRescue()
					_, err := c.Rescue(topology.RescueRequest{Wanted: everyMessage, Found: found})
					f.succeeds(err)
					done()
				case "deletion":
					c.undoLast("source", past.Deletion)
					c.discardQueue("source")
				default:
					if c.undoLast("source", past.DroppedLetters); way == "reject" {
						c.rejectAll("source")
					}
				}
				elapse(time.Second)
				want(t, "notices afterwards", c.drops(), nil)
				f.crash(loseIndex)
				want(t, "brought back", f.client().empty("q"), "4 5")
			})
		})
	}
}

func TestRescueGivesADeadLetterToTheQueueThatWasFull(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
		c.durableWith("q", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish", "x-dead-letter-exchange": "amq.fanout"})
		c.bind("amq.fanout", "q", "")
		c.durableBound("amq.fanout", "audit", "")
		c.send("q", "retried")
		d := c.takeOne("q")
		c.send("q", "newer")
		c.reject(d.Tag)
		synctest.Wait()
		want(t, "notices", c.drops(), []string{"1 target_full: millrace rescue --exchange amq.fanout --yes"})
		want(t, "taken", c.empty("q"), "newer")
		c.rescueAll()
		c.rescueAll()
		want(t, "messages", []string{c.empty("q"), c.empty("audit")}, []string{"retried", "retried"})
	})
}

func TestFullQueuesThatDeadLetterToEachOtherEndInACycle(t *testing.T) { // DLX-08
	withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
		for _, name := range firstNumbers(12) {
			c.deadLettering(name, "amq.fanout", amqp.Table{"x-max-length": int32(0), "x-overflow": "reject-publish-dlx"})
			c.bind("amq.fanout", name, "")
		}
		c.deadLettering("source", "amq.fanout", nil)
		c.send("source", "m")
		c.rejectAll("source")
		want(t, "notices", c.drops(), []string{fmt.Sprint("1 ", segment.RemovedCycle, ": millrace undo --queue source --kind dead-letter --yes")})
		want(t, "restored", c.undoLast("source", past.DroppedLetters).Count, 1)
	})
}

func TestKeyWithSlashesReachesMQTTSubscribersOnEveryPath(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
		const subscriber = "mqtt-subscription-monitorqos1"
		c.durableBound("amq.topic", subscriber, message.BindingKey("alerts/+"))
		c.deadLettering("dying", "amq.topic", amqp.Table{"x-dead-letter-routing-key": "alerts/10.0.0.7"})
		for _, name := range []string{"dying", c.durable("stuck")} {
			var p message.Message
			c.f.succeeds((&message.MQTT{Topic: []byte("cmd/v1.5")}).Message(&p, "amq.direct", []byte(name), c.f.broker.Now(), ""))
			p.Keys = amqp.MakeKeys("", name)
			_, err := c.ch.Publish(&p)
			c.f.succeeds(err, c.Flush())
		}
		c.rejectAll("dying")
		c.wantMove("stuck", broker.Address{Exchange: "amq.topic", Key: "alerts/v1.5"}, nil, broker.MoveResult{Moved: 1})
		want(t, "messages", c.empty(subscriber), "dying stuck")
	})
}

func TestUnroutableMessageOfABridgeCanBeRescued(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *fixture, c *client) {
		c.bridgeAll(persistent, []string{"sent"}, false)
		c.bridgeAll(persistent, []string{"returned"}, true)
		c.durable("q")
		c.rescueAll()
		want(t, "messages", c.empty("q"), "sent")
	})
}
