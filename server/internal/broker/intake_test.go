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
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// withFakeTime runs a test with fake time, on a broker that can undo and rescue.
func withFakeTime(t *testing.T, test func(t *testing.T, f *coretest.Fixture, c *coretest.Client)) {
	mqtt := access.TopicQueues{Exchange: "amq.topic", Prefixes: []string{"mqtt-"}}
	coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20, KeepUnroutable: true, TopicQueues: mqtt}, test)
}

// passingTo returns the arguments of a queue that dead-letters to another, with more of them.
func passingTo(target string, more amqp.Table) amqp.Table {
	arguments := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
	maps.Copy(arguments, more)
	return arguments
}

// spilling declares a queue that dead-letters what exceeds most messages.
func spilling(c *coretest.Client, name string, most int32, overflow string) {
	c.F.Helper()
	c.DurableWith(name, passingTo(overflow, amqp.Table{"x-max-length": most, "x-overflow": "reject-publish-dlx"}))
}

// rejectAll rejects a queue's messages with one nack, and waits for the dead-letter worker.
func rejectAll(c *coretest.Client, name string) {
	c.F.Helper()
	c.Drain(name)
	c.Ch.Settle(0, 0, true, queue.Rejected)
	c.MustFlush()
	synctest.Wait()
}

func drops(c *coretest.Client) (notices []string) {
	for _, d := range c.VHost().Dropped.Recent(c.F.Broker.Now()) {
		notices = append(notices, fmt.Sprint(d.Messages, " ", d.Cause, ": ", d.Command("/")))
	}
	return notices
}

// waysIn are the paths by which messages reach the queue "q" in one batch.
var waysIn = map[string]func(c *coretest.Client, p amqp.Properties, bodies []string){
	"publish": func(c *coretest.Client, p amqp.Properties, bodies []string) { postAll(c, c.Ch, "", "q", p, bodies) },
	"reject": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		c.DurableWith("source", passingTo("q", nil))
		postAll(c, c.Ch, "", "source", p, bodies)
		rejectAll(c, "source")
	},
	"expiry": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		c.DurableWith("source", passingTo("q", amqp.Table{"x-message-ttl": int32(10)}))
		postAll(c, c.Ch, "", "source", p, bodies)
	},
	"overflow": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		spilling(c, "source", 0, "q")
		postAll(c, c.Ch, "", "source", p, bodies)
	},
	"drop-head": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		c.DurableWith("source", passingTo("q", amqp.Table{"x-max-length": int32(0)}))
		postAll(c, c.Ch, "", "source", p, bodies)
	},
	"at least once": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		c.DurableBound("amq.fanout", "other", "")
		c.Bind("amq.fanout", "q", "")
		c.Insisting("source", "amq.fanout")
		postAll(c, c.Ch, "", "source", p, bodies)
		rejectAll(c, "source")
	},
	"deletion": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		c.DurableWith("source", passingTo("q", amqp.Table{"x-dead-letter-on-delete": true}))
		postAll(c, c.Ch, "", "source", p, bodies)
		c.DiscardQueue("source")
	},
	"move": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		postAll(c, c.Ch, "", c.Durable("source"), p, bodies)
		c.MoveTo("source", "q")
	},
	"delay": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		c.DelayedExchange("later", "fanout", "other", "")
		c.Bind("later", "q", "")
		postAll(c, c.Ch, "later", "", coretest.Delay(10, p.Headers), bodies)
	},
	"history": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		c.Exchange(topology.ExchangeDeclaration{Name: "news", Type: "x-recent-history", Arguments: amqp.Table{"x-recent-history-length": int32(100)}})
		postAll(c, c.Ch, "news", "", p, bodies)
		c.Bind("news", "q", "")
	},
	"bridge":           func(c *coretest.Client, p amqp.Properties, bodies []string) { bridgeAll(c, p, bodies, false) },
	"confirmed bridge": func(c *coretest.Client, p amqp.Properties, bodies []string) { bridgeAll(c, p, bodies, true) },
}

// commitsIn are waysIn for transactions, which a full queue refuses as a whole.
var commitsIn = map[string]func(c *coretest.Client, p amqp.Properties, bodies []string){
	"transaction": func(c *coretest.Client, p amqp.Properties, bodies []string) {
		tx := c.Channel(2)
		c.F.Succeeds(tx.SelectTx())
		postAll(c, tx, "", "q", p, bodies)
		c.F.Succeeds(tx.Commit())
	},
	"one-phase XA": func(c *coretest.Client, _ amqp.Properties, bodies []string) {
		c.F.Succeeds(c.WorkOf("q", bodies...).Commit())
	},
	"prepared XA": func(c *coretest.Client, _ amqp.Properties, bodies []string) {
		c.PrepareAs("xa", c.WorkOf("q", bodies...))
		c.CommitEach("xa")
	},
}

func postAll(c *coretest.Client, s *broker.Session, exchange, key string, p amqp.Properties, bodies []string) {
	c.F.Helper()
	for _, body := range bodies {
		c.Stage(s, exchange, key, p, body)
	}
	c.MustFlush()
}

func bridgeAll(c *coretest.Client, p amqp.Properties, bodies []string, confirmed bool) {
	c.F.Helper()
	for _, body := range bodies {
		_, err := c.Ch.PublishBridged(coretest.Publication("", "q", p, body), 0, amqp.Token{}, confirmed)
		c.F.Succeeds(err)
	}
	c.MustFlush()
	if confirmed {
		coretest.Want(c.F, "nacks", awaitAnswers(c, uint64(len(bodies))), "")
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
			withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				spilling(c, "q", 2, "second")
				spilling(c, "second", 1, c.Durable("last"))
				enter(c, coretest.Persistent, firstNumbers(5))
				coretest.Elapse(time.Second)
				coretest.Want(t, "dropped", drops(c), nil)
				f.Crash(coretest.LoseIndex)
				c = f.Client()
				coretest.Want(t, "messages", []string{c.Empty("q"), c.Empty("second"), c.Empty("last")}, []string{"1 2", "3", "4 5"})
				coretest.Want(t, "left in the source", c.Exists("source") && c.Ready("source") > 0, false)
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
				withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
					worker, bodies := f.Client(), firstNumbers(6)
					c.DurableWith("q", arguments)
					worker.MustConsume("q", queue.Consumer{Tag: "c"})
					enter(c, coretest.Persistent, bodies)
					coretest.Elapse(time.Second)
					coretest.Want(t, "delivered", worker.Received(0), strings.Join(bodies, " "))
				})
			})
		}
	}
}

func TestConsumerTakesOnlyWhatItsLimitsAllow(t *testing.T) { // LEN-03, LEN-05
	for name, row := range map[string]struct {
		consumer        queue.Consumer
		prepare         func(worker *coretest.Client)
		delivered, left string
	}{
		"prefetch": {consumer: queue.Consumer{Limit: 3}, delivered: "1 2 3", left: "4 5"},
		"paused":   {prepare: func(worker *coretest.Client) { worker.F.Succeeds(worker.PauseQueue("q", true)) }, left: "1 2"},
		"selector": {consumer: queue.Consumer{Arguments: coretest.Selects("n % 2 = 0")}, delivered: "2 4 6 8", left: "1 3"},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				worker := f.Client()
				c.Refusing("q", 2)
				worker.MustConsume("q", row.consumer)
				if row.prepare != nil {
					row.prepare(worker)
				}
				for i, body := range firstNumbers(8) {
					c.Stage(c.Ch, "", "q", amqp.Properties{Headers: amqp.Table{"n": int32(i + 1)}}, body)
				}
				c.MustFlush()
				coretest.Elapse(time.Second)
				coretest.Want(t, "delivered, and left", []string{worker.Received(0), c.Drain("q")}, []string{row.delivered, row.left})
			})
		})
	}
}

func TestFullQueueWithGroupsTakesTheHeadOfAFreeGroup(t *testing.T) {
	withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		worker := f.Client()
		c.DurableWith("q", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish", "x-message-groups": true})
		worker.MustConsume("q", queue.Consumer{Tag: "c"})
		for _, body := range []string{"a1", "a2", "a3", "b1", "c1", "b2"} {
			c.Stage(c.Ch, "", "q", amqp.Properties{Headers: amqp.Table{message.HeaderGroupID: body[:1]}}, body)
		}
		c.MustFlush()
		coretest.Elapse(time.Second)
		coretest.Want(t, "delivered", worker.Received(0), "a1 b1 c1")
		coretest.Want(t, "ready", c.Ready("q"), 1)
	})
}

func TestBatchLargerThanAnOutletMeetsNoLimitUntilTheConsumerStalls(t *testing.T) {
	for name, arguments := range map[string]amqp.Table{
		"reject-publish": {"x-max-length": int32(0), "x-overflow": "reject-publish"},
		"drop-head":      {"x-max-length": int32(0)},
		"TTL":            {"x-message-ttl": int32(0)},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				const batch = 9000
				worker := f.Client() // it sends nothing to its client
				c.DurableWith("q", arguments)
				worker.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
				for _, pause := range []time.Duration{time.Second, time.Second, time.Minute} {
					coretest.Elapse(pause)
					c.SendTransient("q", firstNumbers(batch)...)
				}
				coretest.Elapse(time.Second)
				coretest.Want(t, "deliveries", len(worker.Sink.Take()), 2*batch)
			})
		})
	}
}

func TestFullQuorumQueueTakesDeadLetters(t *testing.T) {
	for way, kept := range map[string]string{"reject": "1 2 3", "overflow": "1 2 3", "publish": "1", "at least once": "1", "move": "1"} {
		t.Run(way, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
				c.DurableWith("q", amqp.Table{"x-queue-type": "quorum", "x-max-length": int32(1), "x-overflow": "reject-publish"})
				waysIn[way](c, coretest.Persistent, firstNumbers(3))
				coretest.Want(t, "messages", c.Empty("q"), kept)
			})
		})
	}
}

func TestDeadLetterWaitsInADelayedExchange(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		c.DelayedExchange("later", "fanout", "retries", "")
		c.DeadLettering("q", "later", nil)
		c.Post("", "q", coretest.Delay(8000, nil), "job")
		rejectAll(c, "q")
		coretest.Elapse(7 * time.Second)
		coretest.Want(t, "early", c.Ready("retries"), 0)
		coretest.Elapse(2 * time.Second)
		coretest.Want(t, "after the delay", c.Empty("retries"), "job")
	})
}

func TestMovedDeadLetterStartsAfresh(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("first", passingTo("second", amqp.Table{"x-message-ttl": int32(10)}))
		c.DurableWith("second", passingTo("end", amqp.Table{"x-message-ttl": int32(10)}))
		c.Durable("end")
		c.Send("first", "m")
		coretest.Elapse(time.Second)
		c.MoveTo("end", "first") // its x-death names "second", which is no cycle now
		coretest.Elapse(time.Second)
		deaths, _ := c.Header(c.TakeOne("end"), "x-death").([]any)
		coretest.Want(t, "deaths", len(deaths), 2)
		coretest.Want(t, "count", deaths[0].(amqp.Table)["count"], any(1))
	})
}

func TestMoveOutOfAnOverflowQueueWaitsForRoom(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		spilling(c, "q", 1, c.Durable("overflow"))
		c.Send("q", "1", "2")
		c.Send("overflow", "3")
		c.WantMove("overflow", broker.Address{Queue: "q"}, nil, broker.MoveResult{Refused: 2, Full: []string{"q"}})
		c.MoveTo("overflow", c.Durable("elsewhere"))
		c.WantMove("elsewhere", broker.Address{Queue: "q"}, nil, broker.MoveResult{Refused: 2, Full: []string{"q"}})
	})
}

func TestUndoRemovesTheDeadLettersOfFullQueues(t *testing.T) {
	for way, kind := range map[string]past.Kind{"reject": past.Rejection, "move": past.Move} {
		t.Run(way, func(t *testing.T) {
			withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
				c.DurableWith("q", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "amq.fanout"})
				c.DurableBound("amq.fanout", "overflow", "")
				spilling(c, "bounded", 0, c.Durable("last"))
				c.Bind("amq.fanout", "bounded", "")
				waysIn[way](c, coretest.Persistent, firstNumbers(3))
				coretest.Want(t, "before", []int{c.Ready("q"), c.Ready("overflow"), c.Ready("last")}, []int{1, 2, 2})
				c.UndoLast("source", kind)
				coretest.Want(t, "after", []int{c.Ready("source"), c.Ready("q"), c.Ready("overflow"), c.Ready("last")}, []int{3, 0, 0, 0})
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
			withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				c.Refusing("q", 3)
				waysIn[way](c, coretest.Persistent, firstNumbers(5))
				coretest.Elapse(2 * time.Minute)
				coretest.Want(t, "notices", drops(c), []string{"2 target_full" + notice})
				coretest.Want(t, "taken", c.Empty("q"), "1 2 3")
				switch way {
				case "overflow", "drop-head":
					found, done := c.VHost().CountRescue()
					_, err := c.Rescue(topology.RescueRequest{Wanted: coretest.EveryMessage, Found: found})
					f.Succeeds(err)
					done()
				case "deletion":
					c.UndoLast("source", past.Deletion)
					c.DiscardQueue("source")
				default:
					c.UndoLast("source", past.DroppedLetters)
					if way == "reject" {
						rejectAll(c, "source")
					}
				}
				coretest.Elapse(time.Second)
				coretest.Want(t, "notices afterwards", drops(c), nil)
				f.Crash(coretest.LoseIndex)
				coretest.Want(t, "brought back", f.Client().Empty("q"), "4 5")
			})
		})
	}
}

func TestRescueOfOtherMessagesLeavesTheNoticeOfDroppedDeadLetters(t *testing.T) {
	withFakeTime(t, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		c.Refusing("q", 3)
		waysIn["drop-head"](c, coretest.Persistent, firstNumbers(5))
		coretest.Elapse(2 * time.Minute)
		c.Stage(c.Ch, "", "late", coretest.Persistent, "unroutable")
		c.MustFlush()
		c.Durable("late")
		found, done := c.VHost().CountRescue()
		_, err := c.Rescue(topology.RescueRequest{Wanted: func(_, key []byte) bool { return string(key) == "late" }, Found: found})
		f.Succeeds(err)
		done()
		coretest.Want(t, "rescued", c.Empty("late"), "unroutable")
		coretest.Want(t, "notices", drops(c), []string{"2 target_full: millrace rescue --yes"})
	})
}

func TestRescueGivesADeadLetterToTheQueueThatWasFull(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("q", amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish", "x-dead-letter-exchange": "amq.fanout"})
		c.Bind("amq.fanout", "q", "")
		c.DurableBound("amq.fanout", "audit", "")
		c.Send("q", "retried")
		d := c.TakeOne("q")
		c.Send("q", "newer")
		c.Reject(d.Tag)
		synctest.Wait()
		coretest.Want(t, "notices", drops(c), []string{"1 target_full: millrace rescue --exchange amq.fanout --yes"})
		coretest.Want(t, "taken", c.Empty("q"), "newer")
		c.RescueAll()
		c.RescueAll()
		coretest.Want(t, "messages", []string{c.Empty("q"), c.Empty("audit")}, []string{"retried", "retried"})
	})
}

func TestFullQueuesThatDeadLetterToEachOtherEndInACycle(t *testing.T) { // DLX-08
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		for _, name := range firstNumbers(12) {
			c.DeadLettering(name, "amq.fanout", amqp.Table{"x-max-length": int32(0), "x-overflow": "reject-publish-dlx"})
			c.Bind("amq.fanout", name, "")
		}
		c.DeadLettering("source", "amq.fanout", nil)
		c.Send("source", "m")
		rejectAll(c, "source")
		coretest.Want(t, "notices", drops(c), []string{fmt.Sprint("1 ", segment.RemovedCycle, ": millrace undo --queue source --kind dead-letter --yes")})
		coretest.Want(t, "restored", c.UndoLast("source", past.DroppedLetters).Count, 1)
	})
}

func TestKeyWithSlashesReachesMQTTSubscribersOnEveryPath(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		const subscriber = "mqtt-subscription-monitorqos1"
		c.DurableBound("amq.topic", subscriber, message.BindingKey("alerts/+"))
		c.DeadLettering("dying", "amq.topic", amqp.Table{"x-dead-letter-routing-key": "alerts/10.0.0.7"})
		for _, name := range []string{"dying", c.Durable("stuck")} {
			var p message.Message
			c.F.Succeeds((&message.MQTT{Topic: []byte("cmd/v1.5")}).Message(&p, "amq.direct", []byte(name), c.F.Broker.Now(), ""))
			p.Keys = amqp.MakeKeys("", name)
			_, err := c.Ch.Publish(&p)
			c.F.Succeeds(err, c.Flush())
		}
		rejectAll(c, "dying")
		c.WantMove("stuck", broker.Address{Exchange: "amq.topic", Key: "alerts/v1.5"}, nil, broker.MoveResult{Moved: 1})
		coretest.Want(t, "messages", c.Empty(subscriber), "dying stuck")
	})
}

func TestUnroutableMessageOfABridgeCanBeRescued(t *testing.T) {
	withFakeTime(t, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		bridgeAll(c, coretest.Persistent, []string{"sent"}, false)
		bridgeAll(c, coretest.Persistent, []string{"returned"}, true)
		c.Durable("q")
		c.RescueAll()
		coretest.Want(t, "messages", c.Empty("q"), "sent")
	})
}
