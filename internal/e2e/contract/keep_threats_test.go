package contract

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// threat is a column: something that competes with the promises for the disk. It makes the late promises itself.
type threat struct {
	name   string
	happen func(*keeper)

	large   string // the promise that takes over half of the disk
	quota   bool   // on a much larger disk
	cluster bool   // it needs one
	blocks  bool   // nothing can announce it, so publishers may be blocked for a moment
}

// The audit trail has no column for its own size, because it has a limit of its own.
var threats = []threat{
	{name: "a large purge", large: "undo", happen: ordinaryTraffic},
	{name: "a large history-time", large: "history-time", happen: ordinaryTraffic},
	{name: "a large complete history", large: "complete history", happen: ordinaryTraffic},

	{name: "a neighbour's purge", happen: func(k *keeper) {
		other := k.neighbourPurges()
		k.needSpace(other)
		k.wantNeighbourKeeps(other, 15)
	}},
	{name: "a neighbour's many deletions", happen: func(k *keeper) { k.manyDeletions(k.site.newCell(k.t), 200, k.percent(55)) }},
	{name: "the same user's many deletions", happen: func(k *keeper) { k.manyDeletions(k.cell, 200, k.percent(55)) }},
	{name: "another user's tiny deletions", happen: anotherUsersTinyDeletions},
	{name: "a neighbour's history-time", happen: func(k *keeper) {
		other := k.site.newCell(k.t)
		other.must(`PUT /api/policies/$vhost/week {"pattern":"^load","definition":{"history-time":"7d","max-length":0}}`)
		other.fill(k.percent(130), numbered(100)...)
		k.finish(other)
	}},

	{name: "a disk that fills slowly", happen: fillSlowly},
	{name: "a disk that fills suddenly", blocks: true, happen: func(k *keeper) {
		other := k.neighbourPurges()
		k.makePromises(true)
		for _, disk := range k.disks {
			disk.Fill(mib)
		}
		brokertest.Eventually(k.t, "free space", func() bool { return k.leastFree() > freeLimit })
		brokertest.Eventually(k.t, "the end of the alarm", func() bool { // until then, a leader may hand over
			_, err := k.do("GET /api/health/checks/alarms")
			return err == nil
		})
		k.reconnect(other)
		other.passThrough(little, "work")
		k.wantNeighbourKeeps(other, 30)
	}},
	{name: "a quota", quota: true, blocks: true, happen: func(k *keeper) {
		other := k.neighbourPurges()
		k.meetQuota(other)
		k.finish(other)
		k.wantNeighbourKeeps(other, 5) // btrfs also counts its reservations for dirty pages, so it may refuse a write well below the quota
	}},
	{name: "one short node", cluster: true, happen: fillAFollower},
}

func numbered(queues int) (names []string) {
	for i := range queues {
		names = append(names, fmt.Sprint("load.", i))
	}
	return names
}

func ordinaryTraffic(k *keeper) {
	other := k.site.newCell(k.t)
	other.passThrough(k.percent(10), "work")
	k.finish(other)
}

// finish makes the late promises, and lets a neighbour go on for long enough that the broker has to decide about them.
func (k *keeper) finish(other *cell) {
	k.makePromises(true)
	other.passThrough(volume{40, 32 << 10}, "work")
	k.awaitIdleLog()
}

// awaitIdleLog returns when the log has kept its size over several checkpoints.
func (k *keeper) awaitIdleLog() {
	size, looks := int64(0), 0
	brokertest.Eventually(k.t, "an idle log", func() bool {
		if now := brokertest.LogBytes(k.t, k.site.broker.Dir); now != size {
			size, looks = now, 0
		}
		looks++
		return looks > 75
	})
}

// neighbourPurges returns another virtual host, whose purge takes over half of the disk.
func (k *keeper) neighbourPurges() *cell {
	other := k.site.newCell(k.t)
	other.fill(k.percent(55), "load")
	other.must("DELETE /api/queues/$vhost/load/contents")
	return other
}

// needSpace builds a backlog that does not fit beside what a neighbour has removed.
func (k *keeper) needSpace(other *cell) {
	other.fill(k.percent(45), "backlog")
	k.finish(other)
}

// reconnect replaces the clients of a cluster, whose leader may have handed over when its disk refused a write.
func (k *keeper) reconnect(other *cell) {
	if k.cluster != nil {
		k.cluster.AwaitReady(k.t)
		k.connect(k.vhost)
		other.connect(other.vhost)
	}
}

// meetQuota builds the backlog of needSpace with a publisher that reconnects.
func (k *keeper) meetQuota(other *cell) {
	other.Declare("backlog", brokertest.QueueSpec{Durable: true})
	for v, failures := k.percent(45), 0; v.messages > 0; v.messages-- {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, v.size)}
		rand.Read(m.Body)
		if confirm, err := other.PublishWithDeferredConfirm("", "backlog", false, false, m); err == nil {
			select {
			case <-confirm.Done():
			case <-time.After(brokertest.ClusterTimeout):
				k.t.Fatalf("the publisher stays blocked, with %d messages left: %s", v.messages, k.must("GET /api/attention"))
			}
			if confirm.Acked() {
				continue
			}
		}
		if failures++; k.cluster == nil || failures > len(k.brokers) {
			k.t.Fatalf("%d publishes have failed", failures)
		}
		k.reconnect(other)
	}
	k.reconnect(other)
}

// wantNeighbourKeeps checks that the neighbour's purge has yielded in steps, and still has a percentage of the disk.
func (k *keeper) wantNeighbourKeeps(other *cell, percent int) {
	out := other.must(`POST /api/undo/$vhost {"queue":"load","dry_run":true}`)
	if got, want := other.number(out, "messages"), k.percent(percent).messages; got < want {
		k.t.Errorf("the neighbour's undo has %d messages, want at least %d: %s", got, want, out)
	}
}

func (k *keeper) manyDeletions(other *cell, queues int, v volume) {
	names := numbered(queues)
	other.fill(v, names...)
	for _, name := range names {
		_, err := other.QueueDelete(name, false, false, false)
		other.Must(err)
	}
	k.needSpace(other)
}

// Each of these queues loses less than the promises keep, in the same virtual host.
func anotherUsersTinyDeletions(k *keeper) {
	const queues = 400
	k.must(`PUT /api/users/tester {"password":"secret","tags":""}`)
	k.must(`PUT /api/permissions/$vhost/tester {"configure":".*","write":".*","read":".*"}`)
	other := *k.cell
	other.Client = k.site.broker.As("tester", "secret", k.vhost).Connect(k.t)
	other.ConfirmMode()
	names := numbered(queues)
	other.fill(volume{queues, 16 << 10}, names...)
	for _, name := range names {
		_, err := other.QueueDelete(name, false, false, false)
		other.Must(err)
	}
	// The backlog ends when the deletions begin to yield.
	for yielded := false; !yielded; {
		other.fill(volume{int(max((k.leastFree()-16*mib)/(32<<10), 16)), 32 << 10}, "backlog")
		yielded = k.number(k.must(`POST /api/undo/$vhost {"queue":"load.0","dry_run":true}`), "messages") == 0
	}
	k.makePromises(true)
}

func (k *keeper) leastFree() int64 {
	least := k.disks[0].Free()
	for _, disk := range k.disks {
		least = min(least, disk.Free())
	}
	return least
}

// takeSpace adds another program's file to a disk.
func (k *keeper) takeSpace(disk *smalldisk.Disk, name string, bytes int64) {
	k.Must(os.WriteFile(filepath.Join(disk.Folder, name), make([]byte, max(bytes, 0)), 0o600))
}

// fillSlowly takes a megabyte at a time, and expects the broker to restore a margin above its limit after each.
func fillSlowly(k *keeper) {
	other := k.neighbourPurges()
	k.makePromises(true)
	k.awaitIdleLog()
	for _, disk := range k.disks {
		k.takeSpace(disk, "most", disk.Free()-freeLimit-8*mib)
	}
	k.awaitIdleLog()
	k.wantNeighbourKeeps(other, 55)
	for step := range 10 {
		for _, disk := range k.disks {
			k.takeSpace(disk, fmt.Sprint("step", step), mib)
		}
		brokertest.LetRealTimePass(time.Second) // the broker measures its disk this often, and would take quicker steps for one
		brokertest.Eventually(k.t, "a margin", func() bool {
			other.passThrough(volume{1, 10}, "work")
			return k.leastFree() > freeLimit+2*mib
		})
	}
	k.wantNeighbourKeeps(other, 35)
}

func fillAFollower(k *keeper) {
	other := k.neighbourPurges()
	k.disks[1].Fill(freeLimit / 2)
	brokertest.Eventually(k.t, "a warning", func() bool { return strings.Contains(k.must("GET /api/attention"), "will give up") })
	k.finish(other)
	k.wantNeighbourKeeps(other, 55)
	k.disks[1].Empty()
	k.cluster.AwaitReady(k.t)
}
