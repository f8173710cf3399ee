package main_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

func (b *releasedBroker) dialStreams(vhost string) *streamtest.Client {
	c := streamtest.Connect(b.t, b.StreamAddress(b.t))
	c.Check(c.LogIn("released", "ann", "secret", vhost))
	return c
}

// publishBundle sends the nth bundle of four messages as the publisher meter, and stores its first offset for the consumer billing.
func publishBundle(c *streamtest.Client, stream string, nth int) {
	entries := streamtest.Numbered(4*nth, 4*nth+4)
	for i := range entries {
		entries[i].Filter = fmt.Append(nil, "bundle-", nth)
	}
	c.Check(c.Send(wire.StoreOffset, "billing", stream, uint64(4*nth)))
	c.Must(wire.DeclarePublisher, uint8(0), "meter", stream)
	c.Publish(entries...)
	c.Must(wire.DeletePublisher, uint8(0))
	c.Must(wire.QueryOffset, "billing", stream)
}

// awaitOffsetLogged waits until the log has the offset of the second bundle. StoreOffset has no confirm.
func awaitOffsetLogged(b *releasedBroker, flags string) {
	brokertest.Eventually(b.t, "the stored offset", func() bool {
		return strings.Contains(b.run("log cat --kind topology --json "+flags), `"billing",4`)
	})
}

// describeBundlesOf prints a stream with two bundles.
func describeBundlesOf(c *streamtest.Client, stream string, printf printLine) {
	printf("stream %s: stored offset %d", stream, c.Must(wire.QueryOffset, "billing", stream).Uint64())
	printf("  last publishing id %d", c.Must(wire.QuerySequence, "meter", stream).Uint64())
	for _, read := range []struct {
		from       uint64
		count      int
		properties map[string]string
	}{{0, 8, nil}, {6, 2, nil}, {0, 4, map[string]string{"filter.0": "bundle-1"}}} {
		bodies, offsets := c.Read(stream, read.from, read.count, read.properties)
		c.Must(wire.Unsubscribe, uint8(0))
		printf("  from %d with %v: %q at %d", read.from, read.properties, bodies, offsets)
	}
}

func createBundles(b *releasedBroker) {
	b.dialAdmin().declare("bundled", releasedStream)
	publishBundle(b.dialStreams("/"), "bundled", 0)
}

func changeBundles(b *releasedBroker) {
	publishBundle(b.dialStreams("/"), "bundled", 1)
	awaitOffsetLogged(b, "")
}

func describeBundles(b *releasedBroker, printf printLine) {
	describeBundlesOf(b.dialStreams("/"), "bundled", printf)
	describeStream(b, "bundled", printf)
}

// shardsHeading begins the description of the virtual host sharded, which has one of releasedPartitions in each of the groups 1 and 2.
const shardsHeading = "# a sharded host\n"

var releasedPartitions = []string{"orders-0", "orders-1"}

func createShards(b *releasedBroker) {
	b.api().must(
		`PUT /api/vhosts/sharded {"shards":2}`,
		`PUT /api/permissions/sharded/ann {"configure":".*","write":".*","read":".*"}`,
		`PUT /api/policies/sharded/kept {"pattern":"^orders","apply-to":"streams","definition":{"max-length-bytes":1000000000}}`,
	)
	c := b.dialStreams("sharded")
	c.Must(wire.CreateSuperStream, "orders", releasedPartitions, []string{"0", "1"}, 0)
	for _, stream := range releasedPartitions {
		publishBundle(c, stream, 0)
	}
}

// changeShards takes the leader of each group.
func changeShards(leaders []*releasedBroker) {
	for i, stream := range releasedPartitions {
		publishBundle(leaders[0].dialStreams("sharded"), stream, 1)
		awaitOffsetLogged(leaders[i+1], fmt.Sprint("--group ", i+1))
	}
}

func describeShards(b *releasedBroker, printf printLine) {
	for _, stream := range releasedPartitions {
		describeBundlesOf(b.dialStreams("sharded"), stream, printf)
	}
	describeList(b, printf, "/api/queues/sharded", "name", "policy")
	describeList(b, printf, "/api/exchanges/sharded/orders/bindings/source", "routing_key", "destination")
}

func sendFile(b *releasedBroker, name, content string) {
	path := filepath.Join(b.t.TempDir(), name)
	check(b.t, os.WriteFile(path, []byte(content), 0o600))
	mustRun(b.t, b.Cmd.Path, "file", "send", "parcels", path, "--url", b.amqpURL("ann:secret", ""))
}

func createFiles(b *releasedBroker) {
	sendFile(b, "two-pieces.txt", strings.Repeat("a line of text\n", 70_000))
}

func changeFiles(b *releasedBroker) { sendFile(b, "one-piece.txt", "a line of text\n") }

func describeFiles(b *releasedBroker, printf printLine) {
	dir := b.t.TempDir()
	mustRun(b.t, b.Cmd.Path, "file", "receive", "parcels", dir, "--url", b.amqpURL("ann:secret", ""))
	files, err := os.ReadDir(dir)
	check(b.t, err)
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		check(b.t, err)
		printf("%s: %d bytes, SHA-256 %x", file.Name(), len(content), sha256.Sum256(content))
	}
}
