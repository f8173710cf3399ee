package contract

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

const (
	mib = 1 << 20
	// These are the defaults, scaled down so that a few megabytes stand for a day.
	freeLimit     = 5 * mib
	shortHistory  = "--retain-bytes=4MiB"
	diskMebibytes = 128
)

var scaledDown = []string{"--segment-size=1MiB", "--checkpoint-every=500ms", fmt.Sprint("--disk-free-limit=", freeLimit)}

// promise is a row: something that the broker keeps after it has left its queue.
type promise struct {
	name  string
	queue string
	make  func(*keeper, promise, volume)
	// count is a request that counts the messages that the promise brings back. If it is empty, the audit trail must name the queue.
	count string
	most  int  // the percentage of the disk that it takes if it is large
	late  bool // it lasts only for a few megabytes of traffic, so it is made at the end of a threat
}

var promises = []promise{
	{name: "undo", queue: "invoices", count: `POST /api/undo/$vhost {"queue":"invoices"}`, most: 62, make: (*keeper).purge},
	{name: "history-time", queue: "orders", count: `POST /api/queues/$vhost/orders/seek {"to":"$begin"}`, most: 62, make: (*keeper).keepForAWeek},
	{name: "audit trail", queue: "audited", make: (*keeper).purge},
	// It leaves a fifth of the disk to compaction, and on so small a disk the limit, the spares and the index take another fifth.
	{name: "complete history", queue: "recent", count: `POST /api/queues/$vhost/recent/seek {"to":"$begin"}`, most: 52, make: (*keeper).consume, late: true},
}

// volume is some incompressible messages.
type volume struct{ messages, size int }

var little = volume{100, 200}

func TestKeep(t *testing.T) {
	brokertest.NeedsProcess(t)
	for _, nodes := range []int{1, 3} {
		t.Run(map[int]string{1: "node", 3: "cluster"}[nodes], func(t *testing.T) {
			for _, threat := range threats {
				if threat.cluster && nodes == 1 {
					t.Logf("%s does not apply: a node has no peers", threat.name)
					continue
				}
				t.Run(threat.name, func(t *testing.T) {
					if nodes == 1 { // clusters would starve each other of CPU time
						t.Parallel()
					}
					startKeeper(t, threat, nodes).wantPromisesKept()
				})
			}
		})
	}
}

// keeper is a cell on brokers of its own, each of which has a small disk.
type keeper struct {
	*cell
	threat  threat
	cluster *brokertest.Cluster // nil on a node
	brokers []*brokertest.Broker
	disks   []*smalldisk.Disk
	space   int            // the bytes that a data folder may take
	made    map[string]int // the messages of each promise
}

func startKeeper(t *testing.T, threat threat, nodes int) *keeper {
	k := &keeper{threat: threat, made: make(map[string]int)}
	for range nodes {
		var disk *smalldisk.Disk
		if threat.quota {
			disk, k.space = smalldisk.New(t, smalldisk.Btrfs.Sized(8*diskMebibytes)), diskMebibytes*mib
			disk.SetQuota(int64(k.space))
		} else {
			disk = smalldisk.New(t, smalldisk.Ext4.Sized(diskMebibytes))
			k.space = int(disk.Free())
		}
		k.disks = append(k.disks, disk)
	}
	flags := append([]string{shortHistory}, scaledDown...)
	if threat.large == "complete history" {
		flags[0] = "--retain-bytes=1GiB"
	}
	dataOf := func(i int) string { return filepath.Join(k.disks[i].Folder, "data") }
	address := brokertest.FreeAddress(t, "127.0.0.1")
	if nodes == 1 {
		k.brokers = append(k.brokers, brokertest.Start(t, dataOf(0), append(flags, "--http", address)...))
	} else {
		k.cluster = brokertest.NewCluster(t, append(flags, "--cluster-election-timeout", "3s")...)
		for i, n := range k.cluster.Nodes {
			n.Dir = dataOf(i)
		}
		k.cluster.Start(t)
		address = k.cluster.Transfer(t, k.cluster.Nodes[0]).HTTP
		for _, n := range k.cluster.Nodes {
			k.brokers = append(k.brokers, n.Broker)
		}
	}
	for _, b := range k.brokers {
		favour(b)
	}
	k.cell = (&site{broker: k.brokers[0], api: "http://guest:guest@" + address}).newCell(t)
	k.variables["begin"] = time.Now().Add(-time.Minute).UTC().Format(time.RFC3339)
	return k
}

// favour gives a broker's threads the CPU before other tests. These disks fill in a second or two. If the compactor waits that long for the CPU,
// the broker is right to block its publishers. A machine that refuses the priority only loses that protection.
func favour(b *brokertest.Broker) {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", b.PID()))
	for _, thread := range threads { // later threads inherit it
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			_ = syscall.Setpriority(syscall.PRIO_PROCESS, id, -10)
		}
	}
}

// wantPromisesKept checks that the threat blocks no publisher, and that all kept messages come back, since the disk has room for them.
func (k *keeper) wantPromisesKept() {
	k.makePromises(false)
	k.threat.happen(k)
	for _, b := range k.brokers {
		if !k.threat.blocks && strings.Contains(b.Stderr.String(), "publishers are blocked") {
			k.t.Errorf("publishers were blocked:\n%s", b.Stderr.String())
		}
	}
	for _, p := range promises {
		k.t.Run(p.name, func(t *testing.T) {
			if p.count == "" {
				if trail := k.must("GET /api/audit?vhost=$vhost&name=" + p.queue); !strings.Contains(trail, "queue.purge") || !strings.Contains(trail, p.queue) {
					t.Errorf("the audit trail lacks the purge: %s", trail)
				}
			} else if out, err := k.do(p.count); err != nil || k.number(out, "messages") != k.made[p.name] {
				t.Errorf("want %d messages back: %s %v", k.made[p.name], out, err)
			}
		})
	}
}

// makePromises makes those that are late, or the others.
func (k *keeper) makePromises(late bool) {
	for _, p := range promises {
		v := little
		if p.name == k.threat.large {
			v = k.percent(p.most)
		}
		if p.late == late {
			p.make(k, p, v)
			k.made[p.name] = v.messages
		}
	}
}

// percent returns large messages that take a part of the disk.
func (k *keeper) percent(n int) volume {
	const size = 32 << 10
	return volume{k.space / size * n / 100, size}
}

func (k *keeper) purge(p promise, v volume) {
	k.fill(v, p.queue)
	k.must("DELETE /api/queues/$vhost/" + p.queue + "/contents")
}

func (k *keeper) keepForAWeek(p promise, v volume) {
	k.must(`PUT /api/policies/$vhost/week {"pattern":"^` + p.queue + `$","definition":{"history-time":"7d"}}`)
	k.consume(p, v)
}

func (k *keeper) consume(p promise, v volume) { k.passThrough(v, p.queue) }

// fill declares queues, and deals the messages to them.
func (c *cell) fill(v volume, queues ...string) {
	for _, name := range queues {
		c.Declare(name, brokertest.QueueSpec{Durable: true})
	}
	var confirms []*amqp.DeferredConfirmation
	for i := range v.messages {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, v.size)}
		rand.Read(m.Body)
		confirm, err := c.PublishWithDeferredConfirm("", queues[i%len(queues)], false, false, m)
		c.Must(err)
		if len(confirms) == 8 {
			c.WantConfirmed(confirms[0])
			confirms = confirms[1:]
		}
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		c.WantConfirmed(confirm)
	}
}

// passThrough sends messages through a queue whose consumer keeps up.
func (c *cell) passThrough(v volume, queue string) {
	for ; v.messages > 0; v.messages -= 32 {
		some := volume{min(v.messages, 32), v.size}
		c.fill(some, queue)
		for range some.messages {
			c.Must(c.Fetch(queue).Ack(false))
		}
	}
}
