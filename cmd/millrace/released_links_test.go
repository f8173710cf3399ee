package main_test

import (
	"cmp"
	"encoding/json"
	"fmt"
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

var (
	linksSection     = releasedSection{"copies that name their originals", createLinks, changeLinks, describeLinks}
	transientSection = releasedSection{"acks of transient messages", createTransient, changeTransient, describeTransient}
)

// neighbour returns another virtual host. In a cluster, that is in another group.
func (b *releasedBroker) neighbour() string {
	switch b.vhost {
	case "":
		return "other"
	case "group-1":
		return "group-0"
	}
	return "group-1"
}

// importQueue is the queue to which the shovel of a virtual host takes a message.
func importQueue(from string) string { return "imported-from-" + cmp.Or(from, "default") }

// createLinks has a message traced, and taken to another virtual host by a shovel.
func createLinks(b *releasedBroker) {
	c := b.dialAdmin()
	for _, queue := range []string{"exports", "traces", "replays"} {
		c.declare(queue, nil)
	}
	check(b.t, c.ExchangeDeclare("traced", "fanout", true, false, false, false, nil))
	check(b.t, c.QueueBind("exports", "", "traced", false, nil))
	check(b.t, c.QueueBind("traces", "publish.traced", "amq.rabbitmq.trace", false, nil))
	b.inHost(`PUT /api/vhosts/HOST {"tracing":true}`)
	b.dialAdmin().publish("traced", "", amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: "linked", Body: []byte("linked")})
	check(b.t, c.get("traces").Ack(false))
	b.inHost(`PUT /api/vhosts/HOST {"tracing":false}`)

	b.inHost(fmt.Sprintf(`PUT /api/parameters/shovel/HOST/export {"value":`+
		`{"src-uri":"amqp:///HOST","src-queue":"exports","dest-uri":"amqp:///%s","dest-queue":%q}}`, b.neighbour(), importQueue(b.vhost)))
	brokertest.Eventually(b.t, "the shovel's ack", func() bool { return len(ackedIn(b, "exports")) == 1 })
	b.inHost(`DELETE /api/parameters/shovel/HOST/export`)

	c.declare("replayed-bundle", releasedStream)
	publishBundle(b.dialStreams(cmp.Or(b.vhost, "/")), "replayed-bundle", 0)
}

// changeLinks replays that message, and those of a bundle.
func changeLinks(b *releasedBroker) {
	b.inHost(
		`POST /api/replay/HOST {"select":{"queue":"exports"},"to_queue":"replays"}`,
		`POST /api/replay/HOST {"select":{"queue":"replayed-bundle"},"to_queue":"replays"}`,
	)
	b.dialAdmin().awaitReady("replays", 5)
}

func describeLinks(b *releasedBroker, printf printLine) {
	for _, row := range outcomesOf(b, "replays") {
		printf("%+v", row)
	}
	describeQueue(b.dialAdmin(), "replays", nil, printf)
	describeQueue(b.dialAMQP("ann:secret", b.neighbour()), importQueue(b.vhost), nil, printf)
}

type releasedOutcome struct {
	LSN, Original int
	ID            string `json:"message_id"`
	Result        string
	Consumer      string `json:"consumer_user"`
}

func outcomesOf(b *releasedBroker, queue string) (rows []releasedOutcome) {
	for line := range strings.Lines(b.run("log outcomes --json --queue " + queue + " --vhost " + cmp.Or(b.vhost, "/"))) {
		var row releasedOutcome
		check(b.t, json.Unmarshal([]byte(line), &row))
		rows = append(rows, row)
	}
	return rows
}

func ackedIn(b *releasedBroker, queue string) []releasedOutcome {
	return slices.DeleteFunc(outcomesOf(b, queue), func(row releasedOutcome) bool { return row.Result != "acked" })
}

// ackTransient passes a transient message through a queue, and waits until the log has its ack.
func ackTransient(b *releasedBroker, queue string, durable bool) {
	c := b.dialAdmin()
	_, err := c.QueueDeclare(queue, durable, false, false, false, nil)
	check(b.t, err)
	c.publish("", queue, amqp.Publishing{MessageId: queue, Body: []byte("transient")})
	check(b.t, c.get(queue).Ack(false))
	brokertest.Eventually(b.t, "the logged ack", func() bool { return len(ackedIn(b, queue)) == 1 })
}

func createTransient(b *releasedBroker) { ackTransient(b, "lasting", true) }

func changeTransient(b *releasedBroker) { ackTransient(b, "fleeting", false) }

func describeTransient(b *releasedBroker, printf printLine) {
	for _, queue := range []string{"lasting", "fleeting"} {
		printf("%+v", outcomesOf(b, queue))
	}
}

const (
	// A segment is regrouped as it fills up only if it has freshBytes. Others wait for at least lateRegrouping.
	freshBytes     = 4 << 20
	lateRegrouping = 15 * time.Second

	freshQueues, freshRounds = 5, 88
	// freshWitness is the body of a message that is published as soon as the regrouped file exists, and so dates it.
	freshWitness = "the segment is regrouped"

	freshHeading = "\n# a backlog that was regrouped as its segment filled up\n"
)

var freshSegments = []string{"--segment-size", "4608KiB"}

func freshQueue(i int) string { return fmt.Sprint("fresh-", i) }

// createFresh fills a segment of freshSegments with interleaved backlogs, and returns when the broker has regrouped it in a folder.
func createFresh(b *releasedBroker, dir string) {
	c := b.dialAdmin()
	for i := range freshQueues {
		c.declare(freshQueue(i), nil)
	}
	for round := range freshRounds {
		for i := range freshQueues {
			publishNumbered(c, freshQueue(i), round, 12<<10)
		}
	}
	brokertest.EventuallyWithin(b.t, lateRegrouping, "a fresh regrouping", func() bool { return !freshFileEnd(b.t, dir).IsZero() })
	c.store("", freshQueue(0), freshWitness)
	check(b.t, c.conn.Close())
}

func describeFresh(b *releasedBroker, printf printLine) {
	c := b.dialAdmin()
	for i := range freshQueues {
		describeBacklog(c, freshQueue(i), printf)
	}
}

// freshFileEnd returns the time of the last record in a regrouped file of at least freshBytes. It is zero if there is no such file.
func freshFileEnd(t *testing.T, dir string) time.Time {
	log, err := wal.OpenReader(filepath.Join(dir, "log"))
	check(t, err)
	defer log.Close()
	for _, file := range log.Files() {
		if file.Complete && file.Bytes >= freshBytes {
			return file.MaxTime
		}
	}
	return time.Time{}
}

// TestReleasedDataHasLinksTransientAcksAndAFreshRegrouping checks the recordings themselves, because a description does not show how a
// message was stored.
func TestReleasedDataHasLinksTransientAcksAndAFreshRegrouping(t *testing.T) {
	t.Parallel()
	forEachGroupedFolder(t, "a695ed0b", func(t *testing.T, dir string, _ bool) {
		var witnessed time.Time
		links, transient := map[segment.Link]bool{}, 0
		for record := range recordsOf(t, dir) {
			if record.Kind() != segment.KindPublish {
				continue
			}
			p, err := record.Routed()
			check(t, err)
			l, err := p.Link()
			check(t, err)
			links[segment.Link{Kind: l.Kind, InBundle: l.InBundle, InOtherGroup: l.InOtherGroup}] = l.Original != 0
			if string(p.Body) == freshWitness {
				witnessed = time.UnixMilli(record.Time())
			} else if string(p.Body) == "transient" && record.Flags()&segment.FlagTransient != 0 {
				transient++
			}
		}
		for _, want := range []segment.Link{
			{Kind: segment.LinkReplay},
			{Kind: segment.LinkReplay, InBundle: true},
			{Kind: segment.LinkTrace},
			{Kind: segment.LinkShovel, InOtherGroup: strings.Contains(t.Name(), "cluster")},
		} {
			if !links[want] {
				t.Errorf("no record has a link like %+v", want)
			}
		}
		if transient == 0 {
			t.Error("no message is transient")
		}
		if end := freshFileEnd(t, dir); end.IsZero() || witnessed.Before(end) || witnessed.Sub(end) >= lateRegrouping {
			t.Errorf("the segment that was full at %v was regrouped by %v", end, witnessed)
		}
	})
	wantInDescriptions(t, "a695ed0b",
		"ID:lasting Result:acked Consumer:ann", "ID:fleeting Result:acked Consumer:ann", "queue replays: 5 messages",
		fmt.Sprintf("queue fresh-0: %d messages", freshRounds+1), fmt.Sprintf("queue fresh-4: %d messages", freshRounds))
}
