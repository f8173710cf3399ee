package modeltest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
	"github.com/millrace-mq/millrace/wal"
)

// awaitLog returns when the log has all settlements, so that the result of a crash is certain. An undo waits for them before it looks
// for a loss.
func (r *run) awaitLog() {
	r.check()
	asked := map[int]bool{} // by group
	for _, h := range model.Sorted(r.m.Hosts) {
		if !asked[h.Group] {
			asked[h.Group] = true
			r.expectAccepted(r.request("POST", path("undo", h.Name), object{"queue": "none", "dry_run": true}, nil), false)
		}
	}
	r.awaitFlush()
}

// awaitFlush returns when the log's files have all that was appended. In a cluster, those of all running nodes have it.
func (r *run) awaitFlush() {
	if r.cluster != nil {
		r.eventually(r.unreplicated)
	} else if slices.Contains(r.settings, "always") {
		r.eventually(r.unflushed)
	}
}

var logBytes = regexp.MustCompile(`(?m)^millrace_log_(?:appended|direct)_bytes_total (\S+)$`)

// unflushed describes the bytes that are only in the log's write buffer, which kill -9 loses.
func (r *run) unflushed() string {
	text, err := r.client(model.Admin, model.Admin).Fetch(context.Background(), "GET", "/metrics", nil)
	r.must(err)
	found := logBytes.FindAllStringSubmatch(text, -1)
	r.expect("metrics of the log's bytes", len(found), 2)
	if appended, direct := found[0][1], found[1][1]; direct != "0" && direct != appended {
		return fmt.Sprintf("the log has flushed %s of %s bytes", direct, appended)
	}
	return ""
}

// calm disconnects the clients that would make the result of a restart unspecified. The others stay connected until the broker ends.
func (r *run) calm(crash bool) {
	for _, h := range model.Sorted(r.m.Hosts) {
		if !r.ends(h.Name) {
			continue
		}
		for _, c := range model.Sorted(h.Channels) {
			if !crash && h.Channels[c.ID] != nil && len(c.Held) > 0 && c.Queue.NoticesRequeues() {
				r.closeChannel(h, c)
				r.check()
			}
		}
		for _, s := range model.Sorted(h.Sessions) {
			if s.Connection != nil && r.restartIsUnspecified(crash) {
				r.disconnect(h, s, r.oneIn(2))
				r.check()
			}
		}
	}
}

func (r *run) restartIsUnspecified(crash bool) bool {
	trial := r.m.Clone()
	r.restartIn(trial, crash)
	return trial.Settle().Unspecified != ""
}

// end plans a restart, and ends the broker.
func (r *run) end(crash bool, then string) {
	r.calm(crash)
	r.checkAll()
	if crash {
		r.awaitLog()
	}
	r.restartIn(r.m, crash)
	if crash {
		r.plan("kill -9, %s", then)
		r.kill()
	} else {
		r.plan("stop, %s", then)
		r.stop()
	}
}

// resume starts the broker on a folder, and compares everything.
func (r *run) resume(dir string) {
	r.start(dir)
	r.checkAll()
	r.compareOutcomes()
	r.wantInNoFile(r.m.Secrets)
}

func restart(r *run) {
	r.end(false, "start")
	r.resume(r.dir)
}

func startWithoutIndex(r *run) {
	r.end(r.oneIn(2), "delete the index, start")
	r.deleteIndex()
	r.resume(r.dir)
}

func (r *run) deleteIndex() { r.must(os.RemoveAll(filepath.Join(r.dir, "index"))) }

func compact(r *run) {
	withoutIndex := r.oneIn(2)
	r.end(r.oneIn(3), map[bool]string{false: "log compact, start", true: "log compact, delete the index, start"}[withoutIndex])
	r.forgetHistory()
	r.must(r.unfollow()) // it would need a new backup
	r.copyLogs()
	r.command("log", "compact", "--all", "--data", r.dir)
	r.verify()
	if withoutIndex {
		r.deleteIndex()
	}
	r.resume(r.dir)
}

// regroup rewrites most segments as a broker does after a while. To the model that is only a restart: the history stays.
func regroup(r *run) {
	withoutIndex := r.oneIn(2)
	r.end(false, map[bool]string{false: "regroup the log, start", true: "regroup the log, delete the index, start"}[withoutIndex])
	r.must(r.unfollow())                                         // it would need a new backup
	r.regroupSegments(rand.New(rand.NewPCG(r.rand.Uint64(), 0))) // the number of files must not change the later steps
	r.verify()
	if withoutIndex {
		r.deleteIndex()
	}
	r.resume(r.dir)
}

// regroupSegments works on a copy of the stopped broker's log, because only a started log regroups, and a start begins a segment.
func (r *run) regroupSegments(choice *rand.Rand) {
	dir, copied := filepath.Join(r.dir, "log"), r.newFolder()
	r.must(os.CopyFS(copied, os.DirFS(dir)))
	log, err := wal.Open(wal.Config{Dir: copied, SegmentSize: segmentBytes})
	r.must(err)
	r.must(log.Start())
	for i, file := range log.Segments() {
		if file.Old || file.Last >= log.Last() || choice.IntN(4) == 0 {
			continue
		}
		_, err := log.Regroup(context.Background(), file.Base, file.Last)
		r.must(err)
		regrouped := log.Segments()[i].Path
		r.must(os.Link(regrouped, filepath.Join(dir, filepath.Base(regrouped))))
		r.must(os.Remove(filepath.Join(dir, filepath.Base(file.Path))))
	}
	r.must(log.Close())
	r.must(os.RemoveAll(copied))
}

// forgetHistory says after a plan that the broker may have lost all history.
func (r *run) forgetHistory() {
	r.m.ForgetAll()
	r.saved.ForgetAll()
}

// killAfterAnswer plays another operation, and kills the broker as soon as it has answered. Everything that the answer promises must
// survive. If the operation has effects that nobody has promised, the kill waits for them.
func killAfterAnswer(r *run) {
	r.calm(true)
	r.awaitLog()
	others := r.clientOperations()
	r.killFollows = true
	for !r.try(r.choose(others).play) {
		r.awaitLog()
	}
	r.killFollows = false
	if r.pending.Unsynced || len(r.pending.Deliveries) > 0 || !r.unchecked { // a check within the operation has cleared pending
		r.awaitLog()
	}
	r.restartIn(r.m, true)
	r.plan("kill -9, start")
	r.kill()
	r.resume(r.dir)
}

// killBeforeAnswer kills the broker while a change is on its way. The start must find all of it or none (guarantees 5 and 8). If it
// finds none, the change is repeated, so that the later steps do not depend on the outcome.
func killBeforeAnswer(r *run) {
	r.calm(true)
	r.awaitLog()
	h := r.host()
	r.skipUnless(r.ends(h.Name))
	for _, s := range h.Sessions {
		r.skipUnless(s.Connection == nil || s.Connection.Will == nil)
	}
	plain := func(q *model.Queue) bool {
		return readable(q) && q.Durable && !q.Drops() && !q.Reorders() && q.Consumers() == 0 && len(q.Ready()) == len(q.Entries)
	}
	without := r.m.Clone()
	r.restartIn(without, true)
	effects := without.Settle()
	r.skipUnless(effects.Unspecified == "" && len(effects.Touched) == 0) // nothing else may happen at the start
	first, second := pickIf(r, model.Sorted(h.Queues), plain), pickIf(r, model.Sorted(h.Queues), plain)
	change := pick(r, r.commitToBoth, r.ackFirst)(h, first, second)
	r.restartIn(r.m, true)
	r.plan("%s: %s, kill -9 at once, start", h.Name, change.text)
	change.send()
	r.kill()
	r.start(r.dir)
	if r.compareAll(without) == "" {
		change.repeat()
	}
	r.checkAll()
}

// unsyncedChange is a change that the model has made, and that a crash may undo.
type unsyncedChange struct {
	text         string
	send, repeat func()
}

func (r *run) commitToBoth(h *model.Host, first, second *model.Queue) unsyncedChange {
	var messages []model.Message
	for _, q := range []*model.Queue{first, second, first} {
		messages = append(messages, model.Message{Key: q.Name, Body: r.body(), Persistent: !r.m.Clustered || r.oneIn(2)})
	}
	h.Commit(messages)
	return unsyncedChange{
		text: "commit 3 messages to " + first.Name + " and " + second.Name,
		send: func() {
			ch := r.beginTransaction(h, messages)
			go func() { _ = ch.TxCommit() }() // it ends with the connection
			r.must(roundTrip(r.channel(h)))   // gives the commit about an even chance
		},
		repeat: func() { r.must(r.beginTransaction(h, messages).TxCommit()) },
	}
}

func (r *run) ackFirst(h *model.Host, q, _ *model.Queue) unsyncedChange {
	want, found := q.Take()
	r.skipUnless(found && (want.Persistent || r.m.Clustered))
	ack := func() {
		ch := r.channel(h)
		r.must(ch.Ack(r.getOne(ch, q.Name, false, want, true), false))
		r.must(roundTrip(ch))
		want.Delivered = true
	}
	return unsyncedChange{text: "get and ack " + label(want.Body) + " of " + q.Name, send: ack, repeat: ack}
}
