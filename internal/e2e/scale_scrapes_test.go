package e2e_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var scrapesRounds = flag.Int("scrapes.rounds", 16, "pairs of rounds, of 5 s each")

// scrape reads the metrics once, over a connection of its own, and returns how long that took.
func scrape(t testing.TB, at string) time.Duration {
	t.Helper()
	start := time.Now()
	response, err := apitest.At(at).Open(context.Background(), http.MethodGet, "", nil)
	if err != nil {
		t.Error(err)
		return 0
	}
	defer response.Body.Close()
	if n, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK || n < 10_000 {
		t.Errorf("%s: %s, %d bytes, %v", at, response.Status, n, err)
	}
	return time.Since(start)
}

// BenchmarkScrapes runs W3 beside 10,000
// queues, with and without one scrape per second. That magnifies by 15 the cost
// of one scrape per 15 s, which may raise CPU time per message by 1%. A scrape
// may take 100 ms at p99.
func BenchmarkScrapes(t *testing.B) {
	brokertest.NeedsProcess(t)
	const often = 15
	api, open := fmt.Sprint("http://127.0.0.1:", brokertest.FreePort(t)), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	b := brokertest.Start(t, t.TempDir(), "--http", api[len("http://"):], "--metrics", open)
	declareIdle(t, api, 10_000)
	at := "http://" + open + "/metrics"
	var took []time.Duration
	ratios := inTurns(*scrapesRounds, func(with bool) (perMessage float64) {
		done, ended := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(ended)
			every := time.NewTicker(15 * time.Second / often)
			defer every.Stop()
			for with {
				select {
				case <-done:
					return
				case <-every.C:
					took = append(took, scrape(t, at))
				}
			}
		}()
		perMessage = cpuPerMessage(t, b)
		close(done)
		<-ended
		return perMessage
	})
	slices.Sort(took)
	p99, rise := took[len(took)*99/100], (ratios[len(ratios)/2]-1)/often
	t.Logf("CPU a message with a scrape in 15 s: %+.2f %%, median of %d pairs (%+.2f to %+.2f); %d scrapes: p50 %v, p99 %v",
		100*rise, len(ratios), 100*(ratios[0]-1)/often, 100*(ratios[len(ratios)-1]-1)/often, len(took), took[len(took)/2], p99)
	if rise > 0.01 {
		t.Errorf("CPU a message rises by %.2f %%", 100*rise)
	}
	if p99 > 100*time.Millisecond {
		t.Errorf("a scrape takes %v", p99)
	}
}

// BenchmarkWakesAfterScrapes checks that an idle broker
// that was just scraped sleeps like any other. A broker that was never scraped
// is measured at the same time. The counts are so low that the Go runtime's
// monitor thread dominates them, so their ratio is meaningless.
func BenchmarkWakesAfterScrapes(t *testing.B) {
	brokertest.NeedsProcess(t)
	open := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	with, without := brokertest.Start(t, t.TempDir(), "--metrics", open), brokertest.Start(t, t.TempDir())
	const window = 5 * time.Second
	var read, never []float64
	for range *scrapesRounds {
		scrape(t, "http://"+open+"/metrics")
		brokertest.LetRealTimePass(time.Second) // the broker finishes the work of the scrape
		before := [2]int{wakesOf(t, with), wakesOf(t, without)}
		brokertest.LetRealTimePass(window)
		read = append(read, float64(wakesOf(t, with)-before[0])/window.Seconds())
		never = append(never, float64(wakesOf(t, without)-before[1])/window.Seconds())
	}
	slices.Sort(read)
	slices.Sort(never)
	median := read[len(read)/2]
	t.Logf("wakes a second, median of %d times %v: %.1f with metrics, %.1f without", len(read), window, median, never[len(never)/2])
	if median >= idleWakes {
		t.Errorf("an idle broker with metrics wakes %.1f times a second, want fewer than %d", median, idleWakes)
	}
}

// wakesOf returns how often the broker's threads have slept so far.
func wakesOf(t testing.TB, b *brokertest.Broker) (n int) {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", b.PID()))
	if err != nil || len(threads) == 0 {
		t.Fatalf("no threads: %v", err)
	}
	for _, thread := range threads {
		text, err := os.ReadFile(thread)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(`\nvoluntary_ctxt_switches:\s+(\d+)`).FindSubmatch(text)
		if found == nil {
			t.Fatalf("%s tells nothing of sleeps", thread)
		}
		one, err := strconv.Atoi(string(found[1]))
		if err != nil {
			t.Fatal(err)
		}
		n += one
	}
	return n
}
