package e2e_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

func randomFile(t *testing.T, name string, size int64) string {
	f, err := os.Create(filepath.Join(t.TempDir(), name))
	check(t, err)
	defer f.Close()
	_, err = io.CopyN(f, rand.NewChaCha8(sha256.Sum256([]byte(f.Name()))), size)
	check(t, err)
	return f.Name()
}

func wantSameFile(t *testing.T, got, want string) {
	t.Helper()
	if out, err := exec.Command("cmp", got, want).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func wantNoPieces(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	brokertest.Eventually(t, "no pieces or locks are left", func() bool { return !strings.Contains(b.Operate(t, "queue", "ls"), ".file-") })
	b.Connect(t).WantReady("files", 0)
}

func startFileCommand(t *testing.T, address string, args ...string) *proc.Process {
	return brokertest.StartProcess(t, exec.Command(brokertest.Binary(t), append([]string{"file", "--url=amqp://" + address}, args...)...))
}

const fileTimeout = 10 * time.Minute

func TestFileArrivesThroughKills(t *testing.T) {
	t.Parallel()
	size := testsize.Pick[int64](60e6, 150e6, 5e9)
	source, folder, b := randomFile(t, "large.bin", size), t.TempDir(), brokertest.Start(t, t.TempDir())
	b.Operate(t, "policy", "set", "small", `\.file-`, "max-length-bytes=1000", "max-age=1s")
	for _, args := range [][]string{{"send", "files", source}, {"receive", "files", folder}} {
		proxy := brokertest.StartProxy(t, b.Address(t))
		passAThird := func() *proc.Process {
			proxy.StallAfter(int(size / 3))
			p := startFileCommand(t, proxy.Address, args...)
			brokertest.EventuallyWithin(t, fileTimeout, "a third of the file has passed", proxy.Stalled)
			if peak := residentOf(t, p.PID()).peak; peak > 100 && !brokertest.RaceEnabled { // the detector multiplies memory use
				t.Errorf("%s has used %v", args[0], peak)
			}
			return p
		}
		passAThird().Kill()
		proxy.Cut()
		p := passAThird()
		b.Kill()
		proxy.Cut()
		b = brokertest.Start(t, b.Dir)
		proxy.Redirect(b.Address(t))
		proxy.StallAfter(int(size)) // a command that starts over cannot finish
		if code := p.Wait(fileTimeout); code != 0 {
			t.Fatalf("%s exits with %d", args[0], code)
		}
	}
	wantSameFile(t, filepath.Join(folder, "large.bin"), source)
	wantNoPieces(t, b)
	if len(filesIn(folder)) != 1 {
		t.Errorf("the folder has %q", filesIn(folder))
	}
}

func filesIn(folder string) []string {
	names, _ := filepath.Glob(filepath.Join(folder, "*")) // the pattern is valid
	return names
}

func TestEachFileGoesToOneReceiver(t *testing.T) {
	t.Parallel()
	b, root, sources := brokertest.Start(t, t.TempDir()), t.TempDir(), map[string]string{}
	for _, folder := range []string{"a", "b"} {
		startFileCommand(t, b.Address(t), "receive", "files", filepath.Join(root, folder), "--follow")
	}
	var senders []*proc.Process
	for _, size := range []int64{0, 1, 1 << 20, 1<<20 + 1, 8 << 20, 9 << 20} {
		name := fmt.Sprint("größe ", size)
		sources[name] = randomFile(t, name, size)
		senders = append(senders, startFileCommand(t, b.Address(t), "send", "files", sources[name]))
	}
	for _, p := range senders {
		p.Wait(brokertest.Timeout)
	}
	wantNoPieces(t, b)
	got := filesIn(filepath.Join(root, "*"))
	for _, path := range got {
		wantSameFile(t, path, sources[filepath.Base(path)])
	}
	if len(got) != len(sources) {
		t.Errorf("got %q", got)
	}
}

func TestReceivedFileStaysInItsFolderAndReplacesNothing(t *testing.T) {
	t.Parallel()
	b, source, existing := brokertest.Start(t, t.TempDir()), randomFile(t, "new", 10), randomFile(t, "old", 20)
	folder, c := filepath.Dir(existing), b.Connect(t)
	b.Operate(t, "file", "send", "files", source)
	announcement, _, err := c.Get("files", true)
	check(t, err)
	c.ConfirmMode()
	c.SendConfirmed("", "files", brokertest.Persistent(strings.Replace(string(announcement.Body), `"new"`, `"../old"`, 1)))
	brokertest.Run(t, "file", "receive", "files", folder, "--data", b.Dir).WantRefusal(t, 1, "old exists")
	c.WantReady("files", 1)
	b.Operate(t, "file", "receive", "files", folder, "--force")
	wantSameFile(t, existing, source)
	c.SendConfirmed("", "files", brokertest.Persistent("an order"))
	brokertest.Run(t, "file", "receive", "files", folder, "--data", b.Dir).WantRefusal(t, 1, "stays there")
	c.WantReady("files", 1)
}

func TestLastVersionOfAFileWinsAfterFailedReceives(t *testing.T) {
	t.Parallel()
	b, first, second, target := brokertest.Start(t, t.TempDir()), randomFile(t, "a", 1), randomFile(t, "a", 2), randomFile(t, "a", 3)
	b.Operate(t, "queue", "declare", "files", "--type", "quorum")
	b.Operate(t, "policy", "set", "strict", "^files$", "delivery-limit=0")
	b.Operate(t, "file", "send", "files", first, second, first)
	brokertest.Run(t, "file", "receive", "files", filepath.Dir(target), "--data", b.Dir).WantRefusal(t, 1, "exists")
	if out := b.Operate(t, "file", "receive", "files", filepath.Dir(target), "--force"); strings.Count(out, "received") != 3 {
		t.Errorf("got %s", out)
	}
	wantSameFile(t, target, first)
	wantNoPieces(t, b)
}

func TestCleanDeletesOnlyAbandonedPieces(t *testing.T) {
	t.Parallel()
	b, whole, large, folder := brokertest.Start(t, t.TempDir()), randomFile(t, "whole", 10), randomFile(t, "large", 12<<20), t.TempDir()
	b.Operate(t, "file", "send", "files", whole)
	proxy := brokertest.StartProxy(t, b.Address(t))
	proxy.StallAfter(10 << 20)
	sender := startFileCommand(t, proxy.Address, "send", "files", large)
	brokertest.Eventually(t, "some pieces are stored", proxy.Stalled)
	deletes := func() bool { return strings.Contains(b.Operate(t, "file", "clean", "files"), "deleted") }
	if deletes() {
		t.Error("the pieces of a running sender were deleted")
	}
	sender.Kill()
	proxy.Cut()
	brokertest.Eventually(t, "the pieces are deleted", deletes)
	b.Operate(t, "policy", "set", "small", ".", "max-length-bytes=5000000", "--operator")
	brokertest.Run(t, "file", "send", "files", large, "--data", b.Dir).WantRefusal(t, 1, "operator policy")
	_, err := b.Connect(t).QueuePurge("files", false)
	check(t, err)
	b.Operate(t, "file", "clean", "files", "--requeue")
	b.Operate(t, "file", "receive", "files", folder)
	wantSameFile(t, filepath.Join(folder, "whole"), whole)
	wantNoPieces(t, b)
}

func TestFileOutlastsTheConsumerTimeoutAndTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	b, large, folder := brokertest.Start(t, t.TempDir(), "--consumer-timeout", "1s"), randomFile(t, "large", 2<<20), t.TempDir()
	b.Operate(t, "queue", "declare", "files", "--type", "quorum")
	b.Operate(t, "policy", "set", "strict", "^files$", "delivery-limit=0")
	b.Operate(t, "file", "send", "files", large, randomFile(t, "next", 1))
	proxy, c := brokertest.StartProxy(t, b.Address(t)), b.Connect(t)
	receiveHalf := func() *proc.Process {
		proxy.StallAfter(1 << 20)
		p := startFileCommand(t, proxy.Address, "receive", "files", folder)
		brokertest.Eventually(t, "half of the file has passed", proxy.Stalled)
		return p
	}
	receiveHalf().Kill()
	proxy.Cut()
	c.WantReady("files", 2)
	receiver := receiveHalf()
	clock := c.Declare("clock", brokertest.QueueSpec{Durable: true})
	c.Send("", clock, "unacked")
	c.WantReady(clock, 1)
	_, _, err := b.Connect(t).Get(clock, false)
	check(t, err)
	c.WantReady(clock, 1) // a later delivery has timed out
	proxy.Resume()
	if code := receiver.Wait(brokertest.Timeout); code != 0 || len(filesIn(folder)) != 2 {
		t.Errorf("code %d, files %q", code, filesIn(folder))
	}
}

func TestResumedSendRepeatsOnlyChangedFiles(t *testing.T) {
	t.Parallel()
	b, changed, late := brokertest.Start(t, t.TempDir()), randomFile(t, "changed", 1), filepath.Join(t.TempDir(), "late")
	send := []string{"file", "send", "files", changed, late, randomFile(t, "same", 2), "--data", b.Dir}
	wantSent := func(code, files int) {
		t.Helper()
		out, folder := brokertest.Run(t, send...), t.TempDir()
		if got := b.Operate(t, "file", "receive", "files", folder); out.Code != code || strings.Count(got, "received") != files {
			t.Fatalf("want code %d and %d files: %+v\n%s", code, files, out, got)
		}
	}
	brokertest.Run(t, send...)
	wantSent(1, 2)
	check(t, os.WriteFile(changed, []byte("new"), 0o600))
	check(t, os.WriteFile(late, nil, 0o600))
	wantSent(0, 2)
	wantSent(0, 3) // the send was complete, so this is a new one
	wantNoPieces(t, b)
}

func TestSenderIsToldOfAQueueThatDropsFiles(t *testing.T) {
	t.Parallel()
	b, file := brokertest.Start(t, t.TempDir()), randomFile(t, "a", 1)
	send := func(queue string) brokertest.Result {
		return brokertest.Run(t, "file", "send", queue, file, "--data", b.Dir)
	}
	send("files")
	for _, limit := range []string{"max-length=1", "max-length-bytes=200"} {
		b.Operate(t, "policy", "set", "limit", "^files$", limit)
		send("files").WantRefusal(t, 1, "is not sent", "is full")
	}
	b.Operate(t, "policy", "set", "limit", "^files$", "message-ttl=3600000")
	if out := send("files"); out.Code != 0 || !strings.Contains(out.Stderr, "TTL") {
		t.Errorf("want a warning: %+v", out)
	}
	b.Connect(t).WantReady("files", 2)
	b.Operate(t, "queue", "declare", "log", "--type", "stream")
	send("log").WantRefusal(t, 1, "is a stream")
	send("two\nlines").WantRefusal(t, 1, "line breaks")
}

func TestSmallFileFollowsOneWhosePiecesAreTooLarge(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--max-message-size", "4096")
	brokertest.Run(t, "file", "send", "files", randomFile(t, "large", 5000), randomFile(t, "small", 1), "--data", b.Dir).WantRefusal(t, 1, "large is not sent", "4096")
	b.Connect(t).WantReady("files", 1)
}
