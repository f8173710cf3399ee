package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// backedUp is a broker with small log files and an encrypted continuous backup.
type backedUp struct {
	*brokertest.Broker
	t            *testing.T
	bucket, keys string
}

func newBackedUp(t *testing.T) *backedUp {
	brokertest.NeedsProcess(t)
	b := &backedUp{t: t, bucket: t.TempDir(), keys: filepath.Join(t.TempDir(), "keys")}
	b.useKeys("1")
	return b
}

func (b *backedUp) useKeys(digits ...string) {
	text := ""
	for _, digit := range digits {
		text += strings.Repeat(digit, 64) + "\n"
	}
	check(b.t, os.WriteFile(b.keys, []byte(text), 0o600))
}

func (b *backedUp) flags() []string {
	return []string{"--segment-size", "32KiB", "--backup-to", b.bucket, "--backup-key-file", b.keys}
}

func (b *backedUp) start(dir string) {
	b.Broker = brokertest.Start(b.t, dir, b.flags()...)
	b.awaitUploads()
}

func (b *backedUp) awaitUploads() {
	brokertest.EventuallyWithin(b.t, brokertest.ClusterTimeout, "the uploads", func() bool {
		return strings.Contains(brokertest.Run(b.t, "status", "--data", b.Dir).Stdout, "up to date")
	})
}

func (b *backedUp) compact(dir string) {
	if got := brokertest.Run(b.t, "log", "compact", "--all", "--data", dir); got.Code != 0 {
		b.t.Fatalf("log compact: %+v", got)
	}
}

// run runs a command on the backup.
func (b *backedUp) run(line string) brokertest.Result {
	return brokertest.Run(b.t, append(strings.Fields(line), "--backup", b.bucket, "--key-file", b.keys)...)
}

// wantOrders checks that a command prints exactly these ranges of orders, each given by its first number and its end.
func (b *backedUp) wantOrders(line string, bounds ...int) brokertest.Result {
	b.t.Helper()
	var want []string
	for pair := range slices.Chunk(bounds, 2) {
		for n := pair[0]; n < pair[1]; n++ {
			want = append(want, fmt.Sprint("order ", n))
		}
	}
	got := b.run(line)
	if found := regexp.MustCompile(`order \d+`).FindAllString(got.Stdout, -1); got.Code != 0 || !slices.Equal(found, want) {
		b.t.Errorf("%s: exit code %d, %q, want %v; %s", line, got.Code, found, bounds, got.Stderr)
	}
	return got
}

// sendOrders publishes the orders from first to before end, and consumes them unless the queue is named kept.
func sendOrders(t *testing.T, b *brokertest.Broker, queue string, first, end int) {
	c := b.Connect(t)
	defer c.Disconnect()
	c.ConfirmMode()
	_, err := c.QueueDeclare(queue, true, false, false, false, nil)
	c.Must(err)
	for n := first; n < end; n++ {
		c.SendConfirmed("", queue, amqp.Publishing{
			DeliveryMode: 2, MessageId: fmt.Sprint("o-", n), CorrelationId: fmt.Sprint(n / 10), Body: fmt.Appendf(nil, "order %-2000d", n),
		})
		if queue != "kept" {
			c.Must(c.Fetch(queue).Ack(false))
		}
	}
}

func TestCommandsReadABackupLikeTheDataFolder(t *testing.T) {
	t.Parallel()
	b := newBackedUp(t)
	b.start(t.TempDir())
	sendOrders(t, b.Broker, "billing", 0, 40)
	from := time.Now().Format(time.RFC3339Nano)
	sendOrders(t, b.Broker, "kept", 40, 60)
	b.Stop()
	b.useKeys("2", "1")
	b.start(b.Dir)
	sendOrders(t, b.Broker, "shipping", 60, 80)
	b.Operate(t, "queue", "move", "kept", "shipping")
	b.Operate(t, "queue", "move", "shipping", "kept")
	to := time.Now().Format(time.RFC3339Nano)
	sendOrders(t, b.Broker, "billing", 80, 100)
	b.Operate(t, "queue", "delete", "shipping", "--yes")
	b.awaitUploads()

	archive, between := filepath.Join(t.TempDir(), "archive"), " --from "+from+" --to "+to
	for _, line := range []string{
		"log cat --to " + to, "log cat --json" + between, "log cat --from 30 --to 90", "log cat --queue shipping", "log stat --json" + between,
		"log search order --limit 0 --json", "log search order -n 0 --json" + between, "log search --publisher guest -n 0 --json" + between,
		"log explain --message-id o-7", "log explain --message-id o-70 --json --from " + from,
		"log export -f -o " + archive + between, "log export -f --held --queue kept -o " + archive, "replay --dry-run --queue kept" + between,
	} {
		if strings.HasPrefix(line, "replay") {
			line += " --to-url " + b.URL
		}
		if got, want := b.run(line), brokertest.Run(t, append(strings.Fields(line), "--data", b.Dir)...); got != want || got.Code != 0 || got.Stdout == "" {
			t.Errorf("%s:\n%+v\nwant\n%+v", line, got, want)
		}
	}
	if got := b.run("log search o-7"); !strings.Contains(got.Stdout+got.Stderr, " --backup "+b.bucket+" --key-file "+b.keys) {
		t.Errorf("the suggested command does not name the backup: %+v", got)
	}

	b.run("log explain --message-id o-7"+between).WantRefusal(t, 1, "o-7")

	t.Log("bad input")
	brokertest.Run(t, "log", "cat", "--backup", b.bucket).WantRefusal(t, 1, "no key file")
	brokertest.Run(t, "log", "cat", "--data", b.bucket).WantRefusal(t, 1, "--backup")
	brokertest.Run(t, "log", "cat", "--backup", b.Dir).WantRefusal(t, 1, "--data")
	brokertest.Run(t, "log", "cat", "--backup", t.TempDir()).WantRefusal(t, 1, "no continuous backup")
	b.run("log cat --data x").WantRefusal(t, 2, "only one of")
	b.run("log cat --group 1").WantRefusal(t, 1, "no group 1")
	b.run("log cat --queue biling").WantRefusal(t, 1, "billing")
	b.useKeys("2")
	b.run("log search o-7").WantRefusal(t, 1, "wrong key")
	b.useKeys("2", "1")

	t.Log("a lost chunk")
	b.Stop()
	chunks, _ := filepath.Glob(b.bucket + "/*/0/log/*")
	check(t, os.Remove(chunks[len(chunks)-2]))
	check(t, os.Remove(archive))
	target := brokertest.Start(t, t.TempDir())
	sendOrders(t, target, "again", 0, 0)
	for _, line := range []string{
		"log cat", "log stat", "log search absent", "log explain --message-id absent", "log export -o " + archive,
		"replay --yes --flat-out --to-queue again --data " + target.Dir,
	} {
		if got := b.run(line); got.Code != 1 || !strings.Contains(got.Stderr, "missing from the backup") {
			t.Errorf("%s: exit code %d, %s", line, got.Code, got.Stderr)
		}
	}
	if _, err := os.Stat(archive); err == nil {
		t.Error("the export has left an archive")
	}
	wantExactly(target.Connect(t), "again")
}

func TestABackupReachesIntoItsBasesAndNamesItsGaps(t *testing.T) {
	t.Parallel()
	b, dir := newBackedUp(t), t.TempDir()
	var to string
	for _, n := range []int{0, 100} {
		unprotected := brokertest.Start(t, dir, "--segment-size", "32KiB")
		sendOrders(t, unprotected, "kept", n, n+10)
		sendOrders(t, unprotected, "billing", n+10, n+50)
		unprotected.Stop()
		b.compact(dir)
		if n == 0 {
			to = time.Now().Format(time.RFC3339Nano)
		}
		b.start(dir)
		sendOrders(t, b.Broker, "billing", n+50, n+90)
		sendOrders(t, b.Broker, "kept", n+90, n+100)
		b.awaitUploads()
		b.Stop()
	}
	if got := b.wantOrders("log cat --json", 0, 10, 50, 110, 150, 200); !strings.Contains(got.Stdout, `"history_gap"`) {
		t.Errorf("no gap is named: %s", got.Stderr)
	}
	b.wantOrders("log cat --queue kept", 0, 10, 90, 110, 190, 200)
	b.wantOrders("log cat --queue kept --to "+to, 0, 10)
	b.wantOrders("log cat --queue kept --from "+to, 90, 110, 190, 200)
	for line, want := range map[string]string{
		"log search order --limit 0 --json":                 `"found":120`,
		"log explain --json --correlation-id 0":             `"message_id":"o-9"`,
		"log explain --message-id o-105":                    "kept",
		"log export --held --queue kept -o " + dir + "/out": "40 messages",
	} {
		if got := b.run(line); got.Code != 0 || !strings.Contains(got.Stdout, want) {
			t.Errorf("%s lacks %s: %+v", line, want, got)
		}
	}
}

func TestOnlyARangeAcrossAGapOfTheBackupWarns(t *testing.T) {
	t.Parallel()
	b := newBackedUp(t)
	b.start(t.TempDir())
	sendOrders(t, b.Broker, "billing", 0, 20)
	before := time.Now().Format(time.RFC3339Nano)
	b.awaitUploads()
	b.Stop()
	b.start(b.Dir) // it uploads a later record
	b.Stop()
	unprotected := brokertest.Start(t, b.Dir, "--segment-size", "32KiB")
	sendOrders(t, unprotected, "billing", 20, 80)
	unprotected.Stop()
	b.compact(b.Dir)
	b.start(b.Dir)
	after := time.Now().Add(-time.Millisecond).Format(time.RFC3339Nano)
	sendOrders(t, b.Broker, "billing", 80, 90)
	b.awaitUploads()
	for line, want := range map[string]string{"log cat": "reaches back only", "log cat --from 1": "may be incomplete"} {
		if got := b.wantOrders(line, 0, 20, 80, 90); !strings.Contains(got.Stderr, want) {
			t.Errorf("%s names no gap: %s", line, got.Stderr)
		}
	}
	if warned := b.wantOrders("log cat --to "+before, 0, 20).Stderr + b.wantOrders("log cat --from "+after, 80, 90).Stderr; warned != "" {
		t.Error(warned)
	}
}

func TestAReplayFromABackupRefusesAVirtualHostThatWasMadeAgainLater(t *testing.T) {
	t.Parallel()
	b := newBackedUp(t)
	b.start(t.TempDir())
	sendOrders(t, b.Broker, "billing", 0, 5)
	to := time.Now().Format(time.RFC3339Nano)
	b.Stop()
	b.start(b.Dir)
	b.Operate(t, "vhost", "delete", "/")
	b.Operate(t, "vhost", "add", "/")
	b.awaitUploads()
	target := brokertest.Start(t, t.TempDir())
	sendOrders(t, target, "billing", 0, 0)
	b.run("replay --flat-out --to "+to+" --data "+target.Dir).WantRefusal(t, 1, "deleted virtual host")
	wantExactly(target.Connect(t), "billing")
}

func TestABackupIncludesWhatARestoredBrokerHasInherited(t *testing.T) {
	t.Parallel()
	b := newBackedUp(t)
	b.start(t.TempDir())
	sendOrders(t, b.Broker, "billing", 0, 50)
	b.awaitUploads()
	b.Stop()
	b.compact(b.Dir)
	b.start(b.Dir)
	sendOrders(t, b.Broker, "billing", 50, 60)
	b.awaitUploads()
	restored := filepath.Join(t.TempDir(), "restored")
	if got := brokertest.Run(t, "restore", b.bucket, "--key-file", b.keys, "--data", restored); got.Code != 0 {
		t.Fatalf("restore: %+v", got)
	}
	sendOrders(t, b.Broker, "billing", 60, 70) // the restored broker never has these
	b.awaitUploads()
	b.Stop()
	parent, _ := os.ReadDir(b.bucket)
	b.start(restored)
	sendOrders(t, b.Broker, "billing", 70, 80)
	b.awaitUploads()
	if got := brokertest.Run(t, "log", "cat", "--data", restored); strings.Contains(got.Stdout, "order 7 ") {
		t.Fatal("the restored folder has the whole history")
	}
	b.run("log cat").WantRefusal(t, 1, "choose one with --line")
	line, _ := os.ReadFile(filepath.Join(restored, "backup-line"))
	if got := brokertest.Run(t, "target", "take-over", b.bucket, "--key-file", b.keys, "--line", strings.TrimSpace(string(line)), "--force"); got.Code != 0 {
		t.Fatalf("take-over: %+v", got)
	}
	if got := b.wantOrders("log cat --queue billing", 0, 60, 70, 80); !strings.Contains(got.Stderr, "--line") {
		t.Errorf("the other line is not named: %s", got.Stderr)
	}
	b.wantOrders("log cat --line "+parent[0].Name(), 0, 70)
}

func TestABackupOfAClusterHasTheMessagesOfAllShards(t *testing.T) {
	b := newBackedUp(t)
	c := startShardedCluster(t, b.flags()...)
	publishToAll(c.dial(t, 0), 0, 10)
	b.Broker = c.Nodes[0].Broker
	b.awaitUploads()
	c.Stop(t)
	for line, want := range map[string]int{
		"log search --where size>0 --limit 0":   10 * partitionCount,
		"log cat --kind publish --vhost events": 10 * partitionCount,
		"log cat --queue orders-4":              10,
	} {
		if got := b.run(line + " --json"); got.Code != 0 || strings.Count(got.Stdout, `"kind":"publish"`) != want {
			t.Errorf("%s: %+v, want %d messages", line, got, want)
		}
	}
	last, _ := filepath.Glob(fmt.Sprint(b.bucket, "/*/", shardCount))
	check(t, os.RemoveAll(last[0]))
	if got := b.run("log search absent"); got.Code != 1 || !strings.Contains(got.Stderr, "missing from the backup") {
		t.Errorf("without a group: %+v", got)
	}
}
