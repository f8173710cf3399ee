package modeltest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// A restore takes one broker back, but not its clients or the brokers at the other ends of its bridges. In this workload they keep their
// own state, as real ones do: offsets, packet identifiers, sequence numbers and the work that they have done.

func TestClientsAndBridgesCarryOnAfterARestore(t *testing.T) {
	playSeeds(t, testsize.Pick[uint64](1, 4, 500), config{script: playOutside, flags: outsideFlags})
}

func TestClientsAndBridgesCarryOnAfterARestoreOfACluster(t *testing.T) {
	playSeeds(t, testsize.Pick[uint64](1, 1, 50), config{script: playOutside, flags: outsideFlags, clusterTest: t})
}

var outsideFlags = append([]string{
	"--mqtt-sn", "127.0.0.1:0", "--mqtt-sn-user", nearHost + ":" + model.Admin, "--mqtt-sn-pass", model.Admin, "--mqtt-sn-topics", "1=" + sensorQueue,
}, wholeHistory...)

// outside is all that a restore does not take back. Its run has the broker that is restored.
type outside struct {
	*run
	near, far site
	proxy     *brokertest.Proxy // through which far reaches near
	target    string            // of the continuous backup; empty for none
	parties   []party
	inboxes   []*inbox
	backedUp  bool
	paused    bool // the near broker's bridges wait for the operator
}

// site is a virtual host of one of the two brokers.
type site struct {
	*run
	*model.Host        // has only a name
	uri         string // for the other broker's bridges
}

// party is an application or a bridge.
type party interface {
	// work publishes and consumes a little, and may leave some of that unfinished.
	work()
	// catchUp returns when the party has received all that it expects.
	catchUp()
}

// inbox holds what a receiver expects and what it has received. The conservation check cannot tell which receiver should get a message.
type inbox struct {
	name     string
	expected map[string]int // a restore to a backup from this step or an earlier one may lose the message
	received map[string]bool
}

// These values of inbox.expected are for messages that every restore may lose, and for those that none may.
const anyBackup, noBackup = math.MaxInt, -1

func (o *outside) newInbox(name string) *inbox {
	in := &inbox{name: name, expected: map[string]int{}, received: map[string]bool{}}
	o.inboxes = append(o.inboxes, in)
	return in
}

// missing describes the expected messages that have not come, or returns "".
func (in *inbox) missing() string {
	names := slices.DeleteFunc(keys(in.expected), func(name string) bool { return in.received[name] })
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("%s has not received %s", in.name, strings.Join(names, ", "))
}

// name returns the body of a new message.
func (o *outside) name(prefix string) string {
	o.messages++
	return fmt.Sprint(prefix, "-", o.messages)
}

func playOutside(r *run) {
	far := newRun(config{binary: r.binary, timeout: r.timeout, flags: wholeHistory})
	far.ledger = r.ledger
	defer far.abandon()
	far.start(r.newFolder())
	far.call("PUT", path("vhosts", farHost), object{}, nil)
	far.putPermission(farHost, model.Admin, allRights)

	o := &outside{run: r, proxy: brokertest.StartProxy(r.test, "")}
	if r.cluster == nil && r.oneIn(2) {
		o.target = r.newFolder()
		r.flags = append(slices.Clip(r.flags), "--backup-to", o.target)
		o.restartNear(false)
		r.awaitBackup()
	}
	o.proxy.Redirect(r.entry().amqp)
	o.near = site{r, &model.Host{Name: nearHost}, uri(o.proxy.Address, nearHost)}
	o.far = site{far, &model.Host{Name: farHost}, uri(far.entry().amqp, farHost)}
	o.parties = []party{
		o.newWorker(), o.newStreamReader(), o.newPlant(), o.newSensor(),
		o.newBridge("bridge0", amqpBridges...), o.newBridge("bridge1", amqpBridges...), o.newBridge("topics", "MQTT"),
	}

	var b backup
	for round := range pick(r, 1, 1, 2) {
		o.work()
		if round == 0 || b.onlyOnce || r.oneIn(2) {
			b, o.backedUp = o.backUpNear(), true
		}
		o.work()
		if r.oneIn(4) {
			o.rehearse(b)
		}
		o.work()
		o.restoreNear(b)
	}
	o.work()
	o.catchUp()
	r.closeClients(func(string) bool { return true })
	far.closeClients(func(string) bool { return true })
	r.plan("drain both brokers")
	_, err := r.ledger.Check(context.Background(), r.underTest(), far.underTest())
	r.must(err)
	if far.reportedError() {
		r.failf("the far broker has reported an error:\n%s", far.output())
	}
}

func (o *outside) work() {
	o.plan("work")
	for _, p := range o.parties {
		p.work()
		if !o.paused && o.oneIn(2) {
			p.catchUp()
		}
	}
}

// catchUp reports the failures of all parties, since a fault of a restore often has several victims.
func (o *outside) catchUp() {
	o.plan("catch up")
	var err error
	for _, p := range o.parties {
		err = errors.Join(err, catch(p.catchUp))
	}
	o.must(err)
}

// restartNear ends the broker or the leader, and starts it again.
func (o *outside) restartNear(crash bool) {
	o.plan("restart, kill -9 %v", crash)
	o.proxy.Redirect("") // another process may get the port
	if crash {
		o.kill()
	} else {
		o.stop()
	}
	if o.cluster != nil {
		o.cluster.Start(o.cluster.t)
	} else if o.oneIn(3) {
		o.plan("delete the index")
		o.deleteIndex()
	}
	o.start(o.dir)
	o.proxy.Redirect(o.entry().amqp)
}

// backUpNear makes a one-off backup, or chooses a point of the continuous one.
func (o *outside) backUpNear() backup {
	if o.target == "" {
		o.plan("backup")
		return o.backUp()
	}
	b := backup{source: []string{o.target}, mark: o.ledger.Backup(), step: len(o.log)}
	if b.onlyOnce = o.oneIn(2); !b.onlyOnce {
		o.plan("note the time to which a restore will go")
		b.source = append(b.source, "--until", o.writeTimes()[0].Format(time.RFC3339Nano))
	}
	o.restartNear(false) // it uploads the last records, which would otherwise take seconds
	o.awaitBackup()
	return b
}

// rehearse runs a restored copy beside the original, which must still get all messages.
func (o *outside) rehearse(b backup) {
	o.plan("rehearse: restore %v to another folder, and start a broker there", b.source[1:])
	rehearsal := newRun(config{binary: o.binary, timeout: o.timeout})
	defer rehearsal.abandon()
	dir := o.newFolder()
	o.command(slices.Concat([]string{"restore", "--data", dir}, b.source)...)
	rehearsal.start(dir)
	o.work()
	o.catchUp()
	rehearsal.expectPausedBridges()
}

func (r *run) expectPausedBridges() {
	var bridges []struct{ Name, State string }
	r.call("GET", "bridges", nil, &bridges)
	for _, b := range bridges {
		if b.State != "paused" && b.State != "unused" {
			r.failf("the bridge %s of a restored broker is %s, although it was not resumed", b.Name, b.State)
		}
	}
}

// restoreNear replaces the broker by a backup. What the restore has prepared must outlast restarts before any client is back.
func (o *outside) restoreNear(b backup) {
	o.plan("kill -9, restore %v, start", b.source[1:])
	o.proxy.Redirect("")
	o.start(o.restore(b))
	o.proxy.Redirect(o.entry().amqp)
	for _, in := range o.inboxes {
		for name, step := range in.expected {
			if step >= b.step {
				delete(in.expected, name)
			}
		}
	}
	if o.target != "" {
		o.command("target", "take-over", o.target, "--line", o.awaitBackup(), "--force")
	}
	if o.oneIn(3) {
		o.restartNear(o.oneIn(2))
	}
	if o.paused = o.oneIn(2); o.paused {
		o.work()
	}
	o.expectPausedBridges()
	o.plan("resume the bridges")
	o.call("POST", "bridges/resume", object{}, nil)
	o.paused = false
}
