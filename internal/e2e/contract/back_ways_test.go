package contract

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// wayBack is a loss, and the command or request that repairs it.
type wayBack struct {
	name   string
	lose   func(*incident)
	traits trait

	prepare, dryRun, run string // lines for [cell.do]; the first two may be empty
	count                string // the field of the output that counts the messages, if there is one
	dryCount             string // that of the dry run, if it is another
}

type trait int

const (
	publishesCopies trait = 1 << iota // so a second run sends them again; other ways then change nothing
	fromContents                      // it takes what the queue held, and not all that was published
	forStreams                        // it works on streams too
	unbound                           // the queue has no binding while the messages are published
	wasBound                          // with unbound: it has lost its binding, and the queue audit still gets the messages
	inLogOrder                        // messages that were released early come back ready, but in the order of their records
)

func (w wayBack) is(t trait) bool { return w.traits&t != 0 }

// In these rows, $letters is --dead-letters for a queue of dead letters, which go to their exchange only on request.
var waysBack = []wayBack{
	way("undo of a purge", purged, 0, "messages", "undo --queue $queue --kind purge --yes"),
	way("undo of a deletion", deleted, forStreams, "messages", "undo --queue $queue --kind delete --yes"),
	way("API undo of a deletion", deleted, forStreams, "messages", `POST /api/undo/$vhost {"queue":"$queue","kind":"delete"}`),
	way("API undo of rejections", rejected, 0, "messages", `POST /api/undo/$vhost {"queue":"$queue","kind":"reject"}`),
	way("API undo of a move", movedAway, 0, "messages", `POST /api/undo/$vhost {"queue":"$queue","kind":"move"}`),
	way("API undo of a discard", triaged("discard {}"), 0, "messages", `POST /api/queues/$vhost/$queue/messages/undo {"record":$record}`),
	way("API undo of a retry", triaged(`retry {"to_queue":"dead"}`), 0, "messages", `POST /api/queues/$vhost/$queue/messages/undo {"record":$record}`),
	way("API undo of a partly finished retry", retriedAndOneFinished, 0, "messages", `POST /api/undo/$vhost {"record":$record}`),
	way("API undo of finished work", retriedAndAllFinished, 0, "messages", `POST /api/undo/$vhost {"record":$record,"include_finished":true}`),

	way("seek", consumed, 0, "messages", "queue seek $queue --to $begin --yes"),
	way("API seek", consumed, 0, "messages", `POST /api/queues/$vhost/$queue/seek {"to":"$begin"}`),

	{name: "backfill", lose: newService, run: "binding add shop new --argument x-backfill-from=first"},
	{name: "API backfill", lose: newService, run: `POST /api/bindings/$vhost/e/shop/q/new {"arguments":{"x-backfill-from":"first"}}`},

	way("rescue", boundLate, unbound, "queues.orders", "rescue --yes"),
	way("API rescue", boundLate, unbound, "queues.orders", `POST /api/rescue/$vhost {"exchange":"shop"}`),
	way("API rescue after an unbind", unbindUndone, unbound|wasBound, "queues.orders", `POST /api/rescue/$vhost {"from":$record}`),

	{name: "move", lose: movedAway, traits: fromContents, count: "moved", run: "queue move dead orders --json", dryRun: "queue move dead orders --json --dry-run"},
	{
		name: "API move", lose: rejected, traits: fromContents, count: "moved",
		run: `POST /api/queues/$vhost/dead/move {"to_origin":true}`, dryRun: `POST /api/queues/$vhost/dead/move/dry-run {"to_origin":true}`,
	},

	retry("retry", "queue retry dead --yes"),
	retry("API retry", `POST /api/queues/$vhost/dead/messages/retry {"source":"orders"}`),

	replay("replay", forStreams, "--queue $queue --to $end $letters"),
	replay("replay to a queue", forStreams, "--queue $queue --to $end --to-queue $queue"),
	replay("replay to the queues", forStreams, "--queue $queue --to $end --to-queues"),
	replay("replay of an exchange", 0, "--exchange shop --to $end --to-queue $queue"),
	replay("replay of contents", forStreams|fromContents, "--queue $queue --at $end"),
	replay("remote replay", forStreams, "--queue $queue --to $end --to-queue $queue --url $api"),
	apiReplay("API replay", publishesCopies|forStreams, `"select":{"queue":"$queue","to":"$end"},"to_queue":"$queue"`),
	apiReplay("API replay of an exchange", publishesCopies, `"select":{"exchange":"shop","to":"$end"},"to_queue":"$queue"`),
	apiReplay("API replay to an exchange", publishesCopies, `"select":{"queue":"$queue","to":"$end"},"to_exchange":"shop"`),
	apiReplay("API replay of contents", publishesCopies|forStreams|fromContents, `"queue":"$queue","at":"$end","to_queue":"$queue"`),
	apiReplay("API replay of missing contents", fromContents, `"queue":"$queue","at":"$end","to_queue":"$queue","missing":true`),

	exportAndImport("import", 0, "--queue $queue", "$letters"),
	exportAndImport("import of a part", 0, "", "--queue $queue --to-queue $queue"),
	exportAndImport("import of contents", fromContents, "--queue $queue --at $end", ""),

	printAndImport("import of lines", 0, "log cat --json --queue $queue", "$letters"),
	printAndImport("import of lines to a queue", 0, "log cat --json --queue $queue", "--to-queue $queue"),
	printAndImport("import of lines to the queues", 0, "log tail -n 1000 --json --queue $queue", "--to-queues"),
	printAndImport("import of some lines", 0, "log cat --json", "--queue $queue --to-queue $queue"),
	printAndImport("import of a download", fromContents|inLogOrder, "queue download $queue", ""),
}

// way returns a row whose dry run has the usual flag or field.
func way(name string, lose func(*incident), traits trait, count, line string) wayBack {
	w := wayBack{name: name, lose: lose, traits: traits, count: count, run: line + " --json", dryRun: line + " --json --dry-run"}
	if isRequest(line) {
		w.run, w.dryRun = line, strings.Replace(line, "{", `{"dry_run":true,`, 1)
	}
	return w
}

func retry(name, line string) wayBack {
	w := way(name, rejected, fromContents, "done", line)
	w.dryCount = "matched"
	return w
}

func replay(name string, traits trait, flags string) wayBack {
	return way(name, consumed, traits|publishesCopies, "messages", "replay --flat-out "+flags)
}

func apiReplay(name string, traits trait, fields string) wayBack {
	return way(name, consumed, traits, "messages", "POST /api/replay/$vhost?queue=$queue {"+fields+"}")
}

// exportAndImport returns a row whose dry run is that of a replay of the archive.
func exportAndImport(name string, traits trait, exportFlags, importFlags string) wayBack {
	w := replay(name, traits|forStreams, "--archive $archive "+importFlags)
	w.prepare, w.run = "log export -o $archive "+exportFlags, "log import $archive --json "+importFlags
	return w
}

// printAndImport returns a row that saves the output of a command before the loss.
func printAndImport(name string, traits trait, command, importFlags string) wayBack {
	w := exportAndImport(name, traits, "", importFlags)
	w.prepare, w.lose = "", func(c *incident) {
		c.Must(os.WriteFile(c.variables["archive"], []byte(c.must(command)), 0o600))
		consumed(c)
		if c.history.released && w.is(inLogOrder) {
			c.history.want = []string{"m1", "m0", "m2"}
		}
	}
	return w
}

func consumed(c *incident) {
	if c.history.stream {
		c.offset = int64(len(c.history.want))
		return
	}
	all := c.WantBodies(c.queue, c.history.want...)
	c.Must(all[len(all)-1].Ack(true))
	c.declare("barrier", nil) // the log has the acks once it has a later declaration
}

func purged(c *incident) { c.must("DELETE /api/queues/$vhost/$queue/contents") }

func deleted(c *incident) {
	if c.history.sharded {
		c.must("DELETE /api/stream/super-streams/$vhost/orders")
	} else {
		c.must("DELETE /api/queues/$vhost/$queue")
	}
}

func rejected(c *incident) {
	c.reject("orders", len(c.history.want))
	c.WantReady("dead", len(c.history.want))
}

func movedAway(c *incident) { c.must(`POST /api/queues/$vhost/orders/move {"to_queue":"dead"}`) }

// triaged removes all messages with an action, and sets $record for its undo.
func triaged(action string) func(*incident) {
	return func(c *incident) {
		c.variables["record"] = strconv.Itoa(c.number(c.must("POST /api/queues/$vhost/orders/messages/"+action), "undo"))
	}
}

// retriedAndOneFinished lets a consumer finish the first retried message, which must then not come back.
func retriedAndOneFinished(c *incident) {
	triaged(`retry {"to_queue":"dead"}`)(c)
	d := c.Fetch("dead")
	c.Must(d.Ack(false))
	c.WantReady("dead", len(c.history.want)-1)
	finished := slices.Index(c.history.want, string(d.Body))
	c.history.want = slices.Delete(slices.Clone(c.history.want), finished, finished+1)
}

func retriedAndAllFinished(c *incident) {
	triaged(`retry {"to_queue":"dead"}`)(c)
	for range c.history.want {
		c.Must(c.Fetch("dead").Ack(false))
	}
	c.WantReady("dead", 0)
}

// unbindUndone brings the binding back, and sets $record for the rescue that the undo offers.
func unbindUndone(c *incident) {
	c.WantReady("audit", len(c.history.want)+c.history.replaced)
	c.variables["record"] = strconv.Itoa(c.number(c.must(`POST /api/undo/$vhost {"exchange":"shop"}`), "record"))
}

// newService needs the messages in a queue that did not exist when they were published.
func newService(c *incident) {
	consumed(c)
	c.queue = c.declare("new", c.history.arguments)
}

// boundLate binds the queue after all messages were due.
func boundLate(c *incident) {
	brokertest.LetRealTimePass((longestDelay + 2) * time.Millisecond)
	brokertest.Eventually(c.t, "all messages are unroutable", func() bool {
		return c.number(c.must(`POST /api/rescue/$vhost {"dry_run":true}`), "left") == len(c.history.want)+c.history.replaced
	})
	c.Bind("orders", "", "shop", nil)
}
