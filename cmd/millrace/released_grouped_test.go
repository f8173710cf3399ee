package main_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// groupedHeading begins the description of messages that lie in compacted files, below the history floor. The other sections need the
// complete history, so a broker with shortHistory writes these messages first, and stops.
const groupedHeading = "\n# grouped backlogs and pins\n"

var shortHistory = []string{"--retain-time", "0", "--retain-bytes", "256KiB", "--checkpoint-every", "200ms"}

// groupedQueues get groupedRounds messages each, in turns. Only pins keep those of the last two, which are consumed and purged.
var groupedQueues = []string{"backlog-a", "backlog-b", "backlog-c", "pinned-history", "pinned-purge"}

const groupedRounds = 24

// createGrouped returns when the running brokers have compacted the messages in each of the given log folders.
func createGrouped(b *releasedBroker, logs ...string) {
	c := b.dialAdmin()
	b.inHost(`PUT /api/policies/HOST/pinned {"pattern":"^pinned-history$","apply-to":"queues","definition":{"history-time":"36500d"}}`)
	for _, queue := range append([]string{"consumed"}, groupedQueues...) {
		c.declare(queue, nil)
	}
	passThrough := func() {
		c.store("", "consumed", strings.Repeat(" filler", 5000))
		check(b.t, c.get("consumed").Ack(false))
	}
	for round := range groupedRounds {
		for _, queue := range groupedQueues {
			id := fmt.Sprint(queue, "-", round)
			c.publish("", queue, amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: id, Body: []byte(id + strings.Repeat(" filler", 200))})
		}
		check(b.t, c.get("pinned-history").Ack(false))
		passThrough()
	}
	c.purge("pinned-purge")
	for _, log := range logs {
		segments := func() []string {
			names, _ := filepath.Glob(filepath.Join(log, "0*.seg"))
			return names
		}
		purgedIn := slices.Max(segments())
		brokertest.EventuallyWithin(b.t, 5*time.Minute, "the compaction of "+log, func() bool {
			if len(segments()) < 16 { // moves the floor, and gives compaction enough to free
				passThrough()
			}
			return segments()[0] > purgedIn
		})
	}
	check(b.t, c.conn.Close())
}

func describeGrouped(b *releasedBroker, printf printLine) {
	b.inHost(
		`POST /api/undo/HOST {"queue":"pinned-purge"}`,
		`POST /api/replay/HOST {"select":{"queue":"pinned-history"},"to_queue":"consumed"}`,
	)
	c := b.dialAdmin()
	for _, queue := range append([]string{"consumed"}, groupedQueues...) {
		describeBacklog(c, queue, printf)
	}
}

// describeBacklog consumes a queue, and prints the ids of its messages and a hash of their bodies.
func describeBacklog(c releasedAMQP, queue string, printf printLine) {
	var ids []string
	bodies := sha256.New()
	for range c.declare(queue, nil) {
		m := c.get(queue)
		ids = append(ids, m.MessageId)
		bodies.Write(m.Body)
		check(c.t, m.Ack(false))
	}
	printf("queue %s: %d messages, SHA-256 %x: %s", queue, len(ids), bodies.Sum(nil), ids)
}

// startGroupedFolder starts a broker whose folder has grouped files, pins, regrouped files, a cold stream and an erasure. The folder is
// a restore, whose line has taken over the cold stream from the original's. The bases of both lines have a message that was erased later.
func startGroupedFolder(t *testing.T, binary, dir string, target releasedTarget) *releasedBroker {
	original := filepath.Join(t.TempDir(), "data")
	b := startDefined(t, binary, original, shortHistory...)
	createGrouped(b, filepath.Join(original, "log"))
	b.stop()
	b = startDefined(t, binary, original, regrouping...)
	createScattered(b, original)
	b.stop()
	b = startDefined(t, binary, original, freshSegments...)
	createFresh(b, original)
	b.stop()
	b = startDefined(t, binary, original, target.flags()...)
	createCold(b)
	target.awaitUploads(b)
	b.stop()

	mustRun(t, binary, target.args("--data", dir)...)
	b = startDefined(t, binary, dir, target.flags()...)
	target.takeOver(b)
	createErased(b)
	return b
}

// groupedGroup is the group of a cluster that has all that startGroupedFolder creates.
const groupedGroup = 1

// startGroupedCluster is startGroupedFolder for a cluster.
func startGroupedCluster(t *testing.T, binary string, target releasedTarget) (releasedCluster, []*releasedBroker) {
	c := newReleasedCluster(t, binary, "", allSections, shortHistory...)
	restart := func(flags []string) []*releasedBroker {
		c.Stop(t)
		dir := t.TempDir()
		c.pack(t, dir)
		c = newReleasedCluster(t, binary, dir, allSections, flags...)
		return startHosts(t, c)
	}
	inEachGroupFolder := func(name string) (paths []string) {
		for _, n := range c.Nodes {
			paths = append(paths, filepath.Join(groupFolder(n.Dir), name))
		}
		return paths
	}
	createGrouped(addHosts(t, c)[groupedGroup], inEachGroupFolder("log")...)
	hosts := restart(regrouping)
	createScattered(hosts[groupedGroup], inEachGroupFolder(".")...)
	hosts = restart(freshSegments)
	createFresh(hosts[groupedGroup], groupFolder(hosts[groupedGroup].Dir))
	hosts = restart(target.flags())
	createCold(hosts[groupedGroup])
	target.awaitUploads(hosts...)
	c.Stop(t)

	c = newReleasedCluster(t, binary, "", allSections, target.flags()...)
	mustRun(t, binary, target.args("--data", c.Nodes[0].Dir)...)
	hosts = startHosts(t, c)
	target.takeOver(hosts...)
	createErased(hosts[groupedGroup])
	return c, hosts
}

func groupFolder(data string) string { return filepath.Join(data, "groups", fmt.Sprint(groupedGroup)) }

// awaitFilters waits until a running broker has built the filter of each compacted file. It does so after an idle minute.
func awaitFilters(t *testing.T, dir string) {
	brokertest.EventuallyWithin(t, 5*time.Minute, "the filters", func() bool { return hasFilters(t, dir) })
}

func hasFilters(t *testing.T, dir string) bool {
	return !slices.ContainsFunc(brokertest.OldFiles(t, dir), func(file string) bool {
		_, err := os.Stat(filepath.Join(dir, "filters", filepath.Base(file)+".filter"))
		return err != nil
	})
}

// TestReleasedDataHasGroupedFilesAndPins checks the recordings themselves, because a description does not show how a message was stored.
func TestReleasedDataHasGroupedFilesAndPins(t *testing.T) {
	t.Parallel()
	forEachGroupedFolder(t, "2a4105cf", func(t *testing.T, dir string, restored bool) {
		if !hasGroupedFile(t, dir) {
			t.Error("no compacted file has blocks that are grouped by queue")
		}
		// Not all of the purged messages count, because some were compacted before the purge.
		if got := countPinned(t, dir); got <= groupedRounds {
			t.Errorf("pins keep %d messages, want some of both pinned queues", got)
		}
		if !restored && !hasFilters(t, dir) {
			t.Error("a compacted file has no filter")
		}
	})
	wanted := []string{"queue set-aside.booking: 1 messages", `a retry delivers "refused"`}
	for _, queue := range []string{"backlog-a", "backlog-b", "backlog-c", "pinned-purge", "consumed"} {
		wanted = append(wanted, fmt.Sprintf("queue %s: %d messages", queue, groupedRounds))
	}
	wantInDescriptions(t, "2a4105cf", wanted...)
}

// forEachGroupedFolder runs a subtest on a release's folder grouped, on groupedGroup of each of its nodes, and on a restore of each backup.
func forEachGroupedFolder(t *testing.T, release string, test func(t *testing.T, dir string, restored bool)) {
	binary := currentBinary(t)
	archives := []string{"grouped", "cluster/127.0.0.1", "cluster/127.0.0.2", "cluster/127.0.0.3"}
	for _, kind := range releasedBackups {
		archives = append(archives, "backups/"+kind, "backups/cluster/"+kind)
	}
	for _, name := range archives {
		t.Run(name, func(t *testing.T) {
			dir, archive := filepath.Join(t.TempDir(), "data"), filepath.Join(releasedFolders, release, name+".tar.gz")
			isBackup := strings.HasPrefix(name, "backups/")
			if isBackup {
				restoreReleased(t, binary, archive, dir)
			} else {
				check(t, unpack(archive, dir))
			}
			if strings.Contains(name, "cluster/") {
				dir = groupFolder(dir)
			}
			test(t, dir, isBackup)
		})
	}
}

// wantInDescriptions checks that the descriptions of the folders of forEachGroupedFolder have each text.
func wantInDescriptions(t *testing.T, release string, texts ...string) {
	for _, name := range []string{"grouped.txt", "cluster/contents.txt", "backups/contents.txt", "backups/cluster/contents.txt"} {
		description, err := os.ReadFile(filepath.Join(releasedFolders, release, name))
		check(t, err)
		for _, text := range texts {
			if !strings.Contains(string(description), text) {
				t.Errorf("%s lacks %q", name, text)
			}
		}
	}
}

// hasGroupedFile reports whether a compacted file has a block of publishes whose range overlaps that of the previous such block.
func hasGroupedFile(t *testing.T, dir string) bool {
	for _, file := range brokertest.OldFiles(t, dir) {
		data, err := os.ReadFile(file)
		check(t, err)
		header, err := segment.ParseOldHeader(data)
		check(t, err)
		footer, err := segment.ParseOldFooter(data, header.Epoch)
		check(t, err)
		for i := 1; i < footer.Blocks(); i++ {
			previous := footer.Block(i - 1)
			if footer.OnlyPublishes(i-1) && footer.OnlyPublishes(i) && footer.Block(i).First < previous.First+segment.LSN(previous.Count) {
				return true
			}
		}
	}
	return false
}

// countPinned counts the messages that compaction has kept for a queue which they had left.
func countPinned(t *testing.T, dir string) (pinned int) {
	log, err := wal.OpenReader(filepath.Join(dir, "log"))
	check(t, err)
	defer log.Close()
	cursor := log.Cursor(0)
	defer cursor.Close()
	for cursor.Next() {
		if cursor.Record().Kind() != segment.KindPublish {
			continue
		}
		queues, err := cursor.Queues(nil)
		check(t, err)
		if slices.ContainsFunc(queues, segment.QueueID.IsFormer) {
			pinned++
		}
	}
	check(t, cursor.Err())
	return pinned
}

func TestReleasedFiltersChangeNoAnswer(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	dir := t.TempDir()
	check(t, unpack(filepath.Join(releasedFolders, "2a4105cf", "grouped.tar.gz"), dir))
	explain := func() (answers []string) {
		for _, id := range []string{"backlog-b-7", "pinned-history-0", "pinned-purge-23", "id-0"} {
			answers = append(answers, mustRun(t, binary, "log", "explain", "--message-id", id, "--json", "--data", dir))
		}
		return answers
	}
	filtered := explain()
	check(t, os.RemoveAll(filepath.Join(dir, "filters")))
	if scanned := explain(); !slices.Equal(filtered, scanned) {
		t.Errorf("with the filters:\n%s\nwithout them:\n%s", filtered, scanned)
	}
}
