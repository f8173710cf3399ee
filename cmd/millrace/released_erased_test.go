package main_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"iter"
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

// erasedHeading begins the description of regrouped backlogs and of a cold stream, each of which has lost a message to an erasure.
const erasedHeading = "\n# regrouped files, an erasure and a cold stream\n"

const (
	// erasedText is in the body of the message at erasedOffset in the first backlog and in the cold stream. The other bodies have keptText.
	erasedText, keptText = "sk_live_51Hx", "pk_test_83Qz"
	erasedOffset         = 2

	scatteredQueues, scatteredRounds = 10, 24
	coldStream, coldMessages         = "archive", 24
)

// regrouping lets a broker regroup soon, which it does only below a checkpoint.
var regrouping = []string{"--checkpoint-every", "200ms"}

func scatteredQueue(i int) string { return fmt.Sprint("scattered-", i) }

// publishNumbered publishes the nth message of a queue, with about size bytes.
func publishNumbered(c releasedAMQP, queue string, n, size int) {
	id, text := fmt.Sprint(queue, "-", n), keptText
	if n == erasedOffset && (queue == coldStream || queue == scatteredQueue(0)) {
		text = erasedText
	}
	body := id + " " + text + strings.Repeat(" filler", size/len(" filler"))
	c.publish("", queue, amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: id, Body: []byte(body)})
}

// createScattered interleaves backlogs, and returns when the running brokers have regrouped two files in each of the given folders.
// The erasure rewrites one of them again.
func createScattered(b *releasedBroker, dirs ...string) {
	c := b.dialAdmin()
	for i := range scatteredQueues {
		c.declare(scatteredQueue(i), nil)
	}
	for round := range scatteredRounds {
		for i := range scatteredQueues {
			publishNumbered(c, scatteredQueue(i), round, 4<<10)
		}
	}
	check(b.t, c.conn.Close())
	for _, dir := range dirs {
		brokertest.EventuallyWithin(b.t, 5*time.Minute, "regrouped files in "+dir, func() bool { return countRegrouped(b.t, dir) >= 2 })
	}
}

// createCold returns when the message at erasedOffset and some after it have left for the target of the broker's continuous backup.
func createCold(b *releasedBroker) {
	b.inHost(`PUT /api/policies/HOST/cold {"pattern":"^` + coldStream + `$","apply-to":"streams","definition":{"local-bytes":100000}}`)
	c := b.dialAdmin()
	c.declare(coldStream, releasedStream)
	for n := range coldMessages {
		publishNumbered(c, coldStream, n, 32<<10)
	}
	check(b.t, c.conn.Close())
	brokertest.EventuallyWithin(b.t, brokertest.ClusterTimeout, "a cold part", func() bool { return isHalfCold(b) })
}

// isHalfCold reports whether the broker reads at least the first half of the cold stream from the bucket.
func isHalfCold(b *releasedBroker) bool {
	var queue struct {
		Millrace struct {
			Parts struct {
				FirstLocal int `json:"first_local_offset"`
			}
		}
	}
	check(b.t, json.Unmarshal([]byte(b.inHost("GET /api/queues/HOST/"+coldStream)), &queue))
	return queue.Millrace.Parts.FirstLocal >= coldMessages/2
}

// createErased needs the backlogs of createScattered and the stream of createCold. It returns when no node has the erased bytes.
func createErased(b *releasedBroker) {
	if out := b.run("erase --yes " + erasedText); !strings.Contains(out, "Erased 2 messages") {
		b.t.Fatalf("erase: %s", out)
	}
}

func describeErased(b *releasedBroker, printf printLine) {
	c := b.dialAdmin()
	for i := range scatteredQueues {
		describeBacklog(c, scatteredQueue(i), printf)
	}
	printf("half of the stream is cold: %v", isHalfCold(b))
	_, deliveries := consumeStream(b, coldStream, "", amqp.Table{"x-stream-offset": "first"})
	var offsets []int64
	bodies := sha256.New()
	for !slices.Contains(offsets, coldMessages-1) {
		select {
		case m := <-deliveries:
			offsets = append(offsets, m.Headers["x-stream-offset"].(int64))
			bodies.Write(m.Body)
		case <-time.After(brokertest.ClusterTimeout):
			b.t.Fatalf("the cold stream stops after the offsets %d", offsets)
		}
	}
	printf("stream %s: %d messages, SHA-256 %x, at %d", coldStream, len(offsets), bodies.Sum(nil), offsets)
}

// bucketFlags give a broker the folder of an encrypted continuous backup, as the value of flag.
func bucketFlags(t *testing.T, flag, bucket string) []string {
	return []string{flag, bucket, "--backup-key-file", writeKeyFile(t)}
}

// bucketOf returns the folder for the continuous backup of a data folder that is being recorded.
func bucketOf(dir string) string { return dir + "-bucket" }

// bucketArchive returns the archive of the bucket that belongs to RELEASE/NAME.
func bucketArchive(name string) string {
	return filepath.Join(filepath.Dir(name), "buckets", filepath.Base(name)+".tar.gz")
}

// continueBackup returns the flags that continue the backup of RELEASE/NAME in a copy of its bucket, if it has a cold stream.
func continueBackup(t *testing.T, name string, wanted wantedSections) []string {
	if !wanted(erasedHeading) {
		return nil
	}
	bucket := t.TempDir()
	check(t, unpack(bucketArchive(name), bucket))
	return bucketFlags(t, "--backup-to", bucket)
}

// readColdParts returns the flags with which a restore of an archive reads its cold stream, if it has one, in the continuous backup beside it.
func readColdParts(t *testing.T, archive string, wanted wantedSections) []string {
	if !wanted(erasedHeading) {
		return nil
	}
	dir := t.TempDir()
	check(t, unpack(filepath.Join(filepath.Dir(archive), "continuous.tar.gz"), dir))
	return bucketFlags(t, "--cold-from", filepath.Join(dir, "backup"))
}

// countOldFiles counts the compacted files whose required feature bits, of those in mask, are exactly want.
func countOldFiles(t *testing.T, dir string, mask, want uint64) (count int) {
	for _, file := range brokertest.OldFiles(t, dir) {
		data, err := os.ReadFile(file)
		check(t, err)
		header, err := segment.ParseOldHeader(data)
		check(t, err)
		if header.Required&mask == want {
			count++
		}
	}
	return count
}

// countRegrouped counts the regrouped files that no erasure has rewritten.
func countRegrouped(t *testing.T, dir string) int {
	const regrouped = segment.FeatureComplete | segment.FeatureSelective
	return countOldFiles(t, dir, regrouped|segment.FeatureErased, regrouped)
}

// TestReleasedDataHasRegroupedFilesAndAnErasure checks the recordings themselves, because a description does not show how a message was stored.
func TestReleasedDataHasRegroupedFilesAndAnErasure(t *testing.T) {
	t.Parallel()
	forEachGroupedFolder(t, "40f479cc", func(t *testing.T, dir string, _ bool) {
		if countRegrouped(t, dir) == 0 {
			t.Error("no file is regrouped")
		}
		if countOldFiles(t, dir, segment.FeatureErased, segment.FeatureErased) == 0 {
			t.Error("no file was rewritten for an erasure")
		}
		wantOnlyKeptText(t, dir)
		check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(filepath.Join(dir, name))
			if bytes.Contains(data, []byte(erasedText)) {
				t.Errorf("%s has the erased text", name)
			}
			return err
		}))
	})
	wantInDescriptions(t, "40f479cc",
		fmt.Sprintf("queue scattered-0: %d messages", scatteredRounds-1), "scattered-0-1 scattered-0-3",
		fmt.Sprintf("queue scattered-9: %d messages", scatteredRounds),
		"half of the stream is cold: true", fmt.Sprintf("stream %s: %d messages", coldStream, coldMessages-1), "at [0 1 3 4 ")
}

// wantOnlyKeptText checks that a folder has all messages of createScattered but the erased one.
func wantOnlyKeptText(t *testing.T, dir string) {
	kept := 0
	for record := range recordsOf(t, dir) {
		if bytes.Contains(record, []byte(erasedText)) {
			t.Errorf("record %d has the erased text", record.LSN())
		}
		if bytes.Contains(record, []byte(keptText)) && bytes.Contains(record, []byte("scattered-")) {
			kept++
		}
	}
	if want := scatteredQueues*scatteredRounds - 1; kept != want {
		t.Errorf("%d records have the kept text, want %d", kept, want)
	}
}

// recordsOf yields the records of a folder's log. Each is valid until the next.
func recordsOf(t *testing.T, dir string) iter.Seq[segment.Record] {
	return func(yield func(segment.Record) bool) {
		log, err := wal.OpenReader(filepath.Join(dir, "log"))
		check(t, err)
		defer log.Close()
		cursor := log.Cursor(0)
		defer cursor.Close()
		for cursor.Next() && yield(cursor.Record()) {
		}
		check(t, cursor.Err())
	}
}
