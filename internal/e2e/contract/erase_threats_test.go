package contract

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// leakOnNode starts a node of its own, with the three messages in orders.
func leakOnNode(t *testing.T, flags ...string) (*brokertest.Site, *leak) {
	brokertest.NeedsProcess(t)
	node := brokertest.StartSite(t, nil, append(flags, scaledDown...)...)
	c := (&site{broker: node.Millrace, api: "http://guest:guest@" + node.HTTP, folders: []string{node.Millrace.Dir}}).newLeak(t, nil)
	c.publishThree("", nil)
	return node, c
}

// leakInCluster is leakOnNode for a cluster. The cell's client is at the leader.
func leakInCluster(t *testing.T, flags ...string) (*brokertest.Cluster, *leak) {
	brokertest.NeedsProcess(t)
	cluster := brokertest.StartCluster(t, append(flags, scaledDown...)...)
	c := siteAt(cluster, cluster.Leader(t)).newLeak(t, nil)
	c.publishThree("", nil)
	wantStored(t, c.marker, c.site.folders...)
	return cluster, c
}

// moveTo gives the cell a client at another broker.
func (c *leak) moveTo(b *brokertest.Broker) {
	c.site.broker = b
	c.connect(c.vhost)
}

// wantFinished waits until the broker calls all erasures finished, and then checks the promise.
func (c *leak) wantFinished() {
	brokertest.EventuallyWithin(c.t, brokertest.ClusterTimeout, "the end of the erasure", func() bool {
		out, err := c.do("GET /api/erasures")
		return err == nil && strings.TrimSpace(out) == "[]"
	})
	wantNowhere(c.t, c.marker, c.site.folders...)
	c.wantOnlyNeighbours("orders")
}

// eraseWithoutWaiting returns as soon as the erasure is logged.
func (c *leak) eraseWithoutWaiting() { c.must(`POST /api/erase {"text":"$marker","dry_run":false}`) }

func (c *leak) hasLogFile(pattern string) bool {
	found, _ := filepath.Glob(filepath.Join(c.site.broker.Dir, "log", pattern)) // the patterns are valid
	return len(found) > 0
}

func TestErasureOutlastsAKill(t *testing.T) {
	for name, reached := range map[string]func(*leak) bool{
		"after the record":  func(*leak) bool { return true },
		"after the rewrite": func(c *leak) bool { return c.hasLogFile("*.old") },
		"after the end":     func(c *leak) bool { return !c.hasLogFile("erasing-*") },
	} {
		for _, index := range []string{"kept", "lost"} {
			t.Run(name+"/index "+index, func(t *testing.T) {
				t.Parallel()
				node, c := leakOnNode(t)
				c.eraseWithoutWaiting()
				brokertest.Eventually(t, "the step", func() bool { return reached(c) })
				node.Kill()
				if out, _ := c.do("log cat"); strings.Contains(out, c.marker) || !strings.Contains(out, "before") {
					t.Errorf("the stopped broker's log shows: %s", out)
				}
				if index == "lost" {
					c.Must(os.RemoveAll(filepath.Join(c.site.broker.Dir, "index")))
				}
				node.Start(t)
				c.moveTo(node.Millrace)
				c.WantReady("orders", len(neighbours))
				c.wantFinished()
			})
		}
	}
}

func TestErasureReachesCompactedAndReusedFiles(t *testing.T) {
	t.Parallel()
	_, c := leakOnNode(t, "--retain-bytes=0")
	consumed := newMarker()
	c.SendConfirmed("", "dead", brokertest.Persistent(strings.Repeat(consumed, 8000)))
	c.Must(c.Fetch("dead").Ack(false))
	brokertest.Eventually(t, "a compaction", func() bool {
		c.passThrough(volume{32, 32 << 10}, "work")
		return c.hasLogFile("00000000000000000001-*.old")
	})
	wantStored(t, c.marker, c.site.folders...)
	c.must("erase $marker --yes")
	wantNowhere(t, consumed, c.site.folders...)
	c.wantFinished()
}

func TestErasureOnAFullDiskLosesNothing(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	disk, address := smalldisk.New(t, smalldisk.Ext4.Sized(64)), brokertest.FreeAddress(t, "127.0.0.1")
	b := brokertest.Start(t, filepath.Join(disk.Folder, "data"), append([]string{"--http", address}, scaledDown...)...)
	c := (&site{broker: b, api: "http://guest:guest@" + address, folders: []string{b.Dir}}).newLeak(t, nil)
	c.publishThree("", nil)
	c.fill(volume{64, 32 << 10}, "backlog")
	disk.Fill(0)
	if _, err := c.do("erase $marker --yes --wait 3s"); err == nil { // a compaction may have used the log's reserve
		wantNowhere(t, c.marker, b.Dir)
	} else if !strings.Contains(err.Error(), "too full") || strings.Contains(err.Error(), "Erased") {
		t.Errorf("the command does not say that the disk delays it: %v", err)
	}
	c.WantReady("orders", len(neighbours))
	disk.Empty()
	c.wantFinished()
	c.WantReady("backlog", 64)
}

func TestAbsentNodeErasesWhenItReturns(t *testing.T) {
	t.Parallel()
	cluster, c := leakInCluster(t)
	absent := cluster.Follower(t)
	absent.Kill()
	if _, err := c.do("erase $marker --yes --wait 3s"); err == nil || !strings.Contains(err.Error(), "Still held by node "+absent.Name) || strings.Contains(err.Error(), "Erased") {
		t.Errorf("the command does not name the absent node: %v", err)
	}
	wantStored(t, c.marker, absent.Dir)
	cluster.Start(t)
	c.moveTo(cluster.Transfer(t, absent).Broker)
	c.wantFinished()
}

func TestErasureOutlastsAFailOverAndARepair(t *testing.T) {
	t.Parallel()
	cluster, c := leakInCluster(t)
	leader := cluster.Leader(t)
	c.eraseWithoutWaiting()
	leader.Kill()
	next := cluster.Leader(t)
	c.site.api = "http://guest:guest@" + next.HTTP
	c.moveTo(next.Broker)
	c.WantReady("orders", len(neighbours))

	brokertest.EditFile(t, brokertest.FirstSegment(t, leader.Dir), func(data []byte) { data[strings.Index(string(data), "before")] ^= 1 })
	cluster.Start(t)
	c.moveTo(cluster.Transfer(t, leader).Broker)
	c.wantFinished()
}

func TestContinuousBackupLeavesOutErasedMessages(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	node, c := leakOnNode(t, "--backup-to", bucket)
	run := func(args ...string) string {
		out := brokertest.Run(t, args...)
		if out.Code != 0 {
			t.Fatalf("%q: %+v", args, out)
		}
		return out.Stdout
	}
	awaitUploads := func() {
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the uploads", func() bool {
			return strings.Contains(run("status", "--data", c.site.broker.Dir), "up to date")
		})
	}
	awaitUploads()
	if !strings.Contains(run("log", "cat", "--backup", bucket), c.marker) {
		t.Fatal("the backup lacks the message")
	}
	earlier := time.Now().UTC().Format(time.RFC3339Nano) // after the first base
	if out := c.must("erase $marker --yes"); !strings.Contains(out, "expires by") || !strings.Contains(out, "one-off backups") {
		t.Errorf("the command does not tell of the backups: %s", out)
	}
	wantNowhere(t, c.marker, c.site.folders...)
	awaitUploads()
	node.Kill()
	for _, until := range [][]string{nil, {earlier}} {
		read, dir := []string{"log", "cat", "--backup", bucket}, filepath.Join(t.TempDir(), "data")
		restore := []string{"restore", bucket, "--data", dir}
		for _, at := range until {
			read, restore = append(read, "--to", at), append(restore, "--until", at)
		}
		if out := run(read...); strings.Contains(out, c.marker) || !strings.Contains(out, "before") {
			t.Errorf("%q shows: %s", read, out)
		}
		run(restore...)
		wantNowhere(t, c.marker, dir)
		c.moveTo(brokertest.Start(t, dir))
		c.wantOnlyNeighbours("orders")
	}
}

// The nodes are idle while the time passes. Each secret shares its file with messages that must stay.
func TestHistoryHasAMaximumAge(t *testing.T) {
	const statedDelay = time.Minute
	flags := []string{"--max-history-time=2s", "--retain-time=1h"}
	for name, start := range map[string]func(*testing.T) *leak{
		"node":    func(t *testing.T) *leak { _, c := leakOnNode(t, flags...); return c },
		"cluster": func(t *testing.T) *leak { _, c := leakInCluster(t, flags...); return c },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t)
			if log := c.site.broker.Stderr.String(); !strings.Contains(log, "overrules --retain-time") {
				t.Errorf("the broker does not report the conflict: %s", log)
			}
			c.must(`PUT /api/policies/$vhost/week {"pattern":"^kept","definition":{"history-time":"7d"}}`)
			markers := map[string]string{}
			for queue, arguments := range map[string]amqp.Table{
				"consumed": nil, "kept": nil, "purged": nil, "deleted": nil, "rejected": nil, "late": nil, "stream": {"x-queue-type": "stream", "x-max-age": "1s"},
			} {
				markers[queue] = newMarker()
				c.Declare(queue, brokertest.QueueSpec{Durable: true, Args: arguments})
				c.SendConfirmed("", queue, brokertest.Persistent(markers[queue]))
			}
			markers["unroutable"] = newMarker()
			c.SendConfirmed("amq.fanout", "", brokertest.Persistent(markers["unroutable"]))
			c.Must(ack(c.Fetch("consumed")))
			c.Must(ack(c.Fetch("kept")))
			c.Must(reject(c.Fetch("rejected")))
			after("queue purge purged", "queue delete deleted")(c)
			awaitRemoval := func(queue string) {
				brokertest.EventuallyWithin(t, statedDelay, "the removal of the message of "+queue, func() bool {
					brokertest.LetRealTimePass(200 * time.Millisecond)
					return len(filesWith(t, markers[queue], c.site.folders...)) == 0
				})
			}
			for queue := range markers {
				if queue != "late" {
					awaitRemoval(queue)
				}
			}
			wantStored(t, markers["late"], c.site.folders...) // in a file that has been compacted for its age
			c.Must(ack(c.Fetch("late")))
			awaitRemoval("late")
			c.WantBodies("orders", "before", c.marker, "after")
		})
	}
}

// A start seals the newest file, with what an earlier use has left in it, and the idle leader sends nothing that would reopen it.
func TestErasureEndsInAnIdleClusterAfterAFollowersRestart(t *testing.T) {
	t.Parallel()
	cluster, c := leakInCluster(t, "--retain-bytes=0")
	c.passThrough(volume{320, 32 << 10}, "work")
	follower := cluster.Follower(t)
	c.eraseWithoutWaiting()
	follower.Kill()
	cluster.Start(t)
	c.moveTo(cluster.Leader(t).Broker)
	c.wantFinished()
}

func TestEraseRefusesMistakesAndAdmitsWhatItMisses(t *testing.T) {
	t.Parallel()
	_, c := leakOnNode(t)
	for line, want := range map[string]string{
		"erase $marker --count 0 --yes":                "1 message, not 0",
		"erase --queue orders --queue ordres --yes":    `no queue "ordres"`,
		"erase --selector body.customer= --yes":        "millrace erase --help",
		`POST /api/erase {"select":{"exchange":[""]}}`: "the selection is empty",
	} {
		if _, err := c.do(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want a refusal with %q, got %v", line, want, err)
		}
	}
	c.WantReady("orders", 3)
	c.send("", "other", amqp.Table{c.marker: true})
	if _, err := c.do("erase $marker --yes"); err == nil || !strings.Contains(err.Error(), "a header's name") || strings.Contains(err.Error(), "Erased") {
		t.Errorf("the command does not admit the header's name: %v", err)
	}
	c.must("erase --header $marker --yes")
	c.wantFinished()
}
