package modeltest

import (
	"slices"

	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// backup is a point to which a restore can go.
type backup struct {
	source   []string // the arguments of restore that name it
	mark     conservation.Backup
	step     int  // the first that it need not have
	onlyOnce bool // it is the end of a continuous backup, which moves on after a restore
}

// backUp makes a one-off backup of the running broker.
func (r *run) backUp() backup {
	b := backup{source: []string{r.newFolder()}, mark: r.ledger.Backup(), step: len(r.log)}
	r.command("backup", b.source[0], "--data", r.dir)
	r.copyLogs()
	return b
}

// restore kills the broker, and returns a folder that is restored from a backup. A cluster loses all its folders, and is founded again.
func (r *run) restore(b backup) (dir string) {
	if r.cluster != nil {
		return r.restoreCluster(b)
	}
	r.kill()
	r.must(r.unfollow())
	r.copyLogs()
	dir = r.newFolder()
	r.restoreTo(dir, b)
	return dir
}

func (r *run) restoreTo(dir string, b backup) {
	r.command(slices.Concat([]string{"restore", "--data", dir}, b.source)...)
	r.must(r.ledger.Restore(b.mark, dir))
}

func (r *run) restoreCluster(b backup) (dir string) {
	c := r.cluster
	r.giveUpLeader()
	c.Kill()
	r.ended()
	r.copyLogs()
	for _, n := range c.Nodes {
		n.Empty(c.t)
	}
	dir = pick(r, c.Nodes...).Dir
	r.restoreTo(dir, b)
	if r.groups == nil && r.oneIn(2) { // the tool must not treat the folder as a single node's start would
		r.log[len(r.log)-1] += ", log compact before the start"
		r.forgetHistory()
		r.copyLog(0, dir)
		r.command("log", "compact", "--all", "--data", dir)
	}
	c.Start(c.t)
	if r.groups != nil {
		r.awaitPreferredLeaders()
	}
	return dir
}

// backUpAndRestore makes a backup, lets the clients carry on, and returns to the backup. Sometimes it does the last two again.
func backUpAndRestore(r *run) {
	r.calm(true)
	r.awaitLog()
	r.skipUnless(!r.restartIsUnspecified(true))
	r.plan("backup")
	b, saved, moments := r.backUp(), r.m.Clone(), len(r.moments)
	for range pick(r, 1, 1, 2) {
		for range pick(r, 0, 4, 12) {
			r.attempt(r.choose(r.clientOperations()).play)
		}
		r.attempt(seeEverything)
		r.m = saved.RestoreAfter(r.m)
		r.plan("kill -9, restore the backup of step %d, start", b.step-1)
		r.moments = r.moments[:moments]
		r.resume(r.restore(b))
	}
	r.attempt(seeEverything)
}

// seeEverything shows clients the numbers and flags of a virtual host that a restore concerns: it adds a message to each stream and
// reads it, and takes a message from each queue.
func seeEverything(r *run) {
	host := r.host().Name
	for _, name := range keys(r.m.Hosts[host].Queues) {
		r.attempt(func(r *run) {
			h := r.m.Hosts[host]
			q := h.Queues[name]
			r.skipUnless(q != nil && ofAMQP(q))
			if !isStream(q) {
				r.skipUnless(len(q.Ready()) > 0)
				r.take(h, q)
				return
			}
			r.publish(h, model.Message{Key: name, Body: r.body(), Persistent: true})
			r.check()
			r.readStream(h, q)
		})
	}
}
