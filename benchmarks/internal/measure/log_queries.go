package measure

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// tenants is the number of queues that the orders go to.
const tenants = 20

var (
	peerNames     = map[string]string{"duckdb": "DuckDB", "rg": "ripgrep"} // by their commands
	versionNumber = regexp.MustCompile(`\d+\.\d+\.\d+`)
)

// queryBench compares the log tools with DuckDB and ripgrep, which read the same bodies from a file of JSON lines.
type queryBench struct{ orders int }

func newQueryBench(flags *flag.FlagSet) *queryBench {
	b := &queryBench{}
	flags.IntVar(&b.orders, "orders", 2_000_000, "log-queries: messages in the log")
	return b
}

// orderFacts are the right answers about the published orders.
type orderFacts struct {
	id, email  string // of the middle order
	few, most  int    // how many the two filters select
	ofTenant3  int
	totalBytes int
}

// question is one row of the comparison.
type question struct {
	name   string
	own    []string // arguments of 'millrace log'
	peer   []string // a command
	answer string   // both must print it. If it is empty, neither finds anything.
}

func (f *orderFacts) questions(lines string) []question {
	duckDB := func(columns, rest string) []string {
		return []string{"duckdb", "-csv", "-c", fmt.Sprintf("SELECT %s FROM read_json('%s') %s", columns, strings.ReplaceAll(lines, "'", "''"), rest)}
	}
	filter := func(name, condition string, count int) question {
		return question{name, []string{"stat", "--json", "--selector", condition}, duckDB("count(*)", "body WHERE "+condition), strconv.Itoa(count)}
	}
	search := func(name, text, answer string) question {
		return question{name, []string{"search", text}, []string{"rg", "--ignore-case", "--fixed-strings", text, lines}, answer}
	}
	explain := search("explain a message id, before filters are built", f.id, f.id)
	explain.own = []string{"explain", "--json", "--message-id", f.id}
	return []question{
		explain, // first, before the idle broker builds its filters
		filter("filter on two JSON fields, few match", "body.tenant = 't3' AND body.total > 900", f.few),
		filter("filter on two JSON fields, most match", "body.total > 100 AND body.tenant <> 't3'", f.most),
		{"group by a JSON field", []string{"stat", "--json", "--by", "body.tenant"}, duckDB("tenant, count(*)", "GROUP BY tenant"), strconv.Itoa(f.ofTenant3)},
		search("search for an id", f.id, f.id),
		search("search for a mail address", f.email, f.email),
		search("search for an absent word", "declined", ""),
	}
}

func (b *queryBench) measure(ctx context.Context, t *trial) error {
	for _, peer := range slices.Sorted(maps.Keys(peerNames)) {
		version, err := t.command(ctx, peer, "--version").Output()
		if err != nil {
			return fmt.Errorf("log-queries needs DuckDB and ripgrep on the PATH: %w", err)
		}
		t.sheet.result.Beside = append(t.sheet.result.Beside, peerNames[peer]+" "+string(versionNumber.Find(version)))
	}
	return t.brokers.withBroker(ctx, "", func(broker *contender.Running) error {
		lines := filepath.Join(t.folder.Path, "orders.jsonl")
		facts, err := b.publish(ctx, broker.Address, lines)
		if err != nil {
			return err
		}
		t.sheet.Table(fmt.Sprintf("CPU seconds for %d JSON orders of about %d bytes, the least of %d rounds", b.orders, facts.totalBytes/max(b.orders, 1), t.flags.rounds),
			"question", "other tool", "Millrace", "the other", "Millrace÷other")
		for _, q := range facts.questions(lines) {
			own, err := leastCPU(ctx, t, slices.Concat([]string{t.brokers.millrace, "log"}, q.own, []string{"--data", broker.Data()}), q.answer)
			if err != nil {
				return err
			}
			peer, err := leastCPU(ctx, t, q.peer, q.answer)
			if err != nil {
				return err
			}
			t.sheet.Row(q.name, peerNames[q.peer[0]], fmt.Sprintf("%.2f", own.Seconds()), fmt.Sprintf("%.2f", peer.Seconds()), fmt.Sprintf("%.2f", own.Seconds()/peer.Seconds()))
		}
		return nil
	})
}

// leastCPU runs a command once in each round, checks its answer, and returns the least of its user and system times.
func leastCPU(ctx context.Context, t *trial, command []string, answer string) (time.Duration, error) {
	least := time.Duration(math.MaxInt64)
	for range t.flags.rounds {
		var complaint bytes.Buffer
		cmd := t.command(ctx, command[0], command[1:]...)
		cmd.Stderr = &complaint
		out, err := cmd.Output()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 && answer == "" { // nothing was found
			err = nil
		}
		if err == nil && !bytes.Contains(out, []byte(answer)) {
			err = fmt.Errorf("its answer lacks %s: %.200s", answer, out)
		}
		if err != nil {
			return 0, fmt.Errorf("%q: %w: %.200s", command, err, &complaint)
		}
		least = min(least, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
	}
	return least, nil
}

// publish leaves the orders in a queue for each tenant, and writes their bodies to a file.
func (b *queryBench) publish(ctx context.Context, a client.Address, lines string) (facts orderFacts, err error) {
	conn, err := client.Dial(ctx, a, client.Config{Product: "millrace bench"})
	if err != nil {
		return facts, err
	}
	defer conn.HangUp()
	for n := range tenants {
		if _, err := conn.Ask(&amqp.QueueDeclare{Queue: fmt.Sprint("t", n), Durable: true}, amqp.QueueDeclareOkID); err != nil {
			return facts, err
		}
	}
	publisher, err := client.NewPublisher(conn, client.PublisherConfig{Window: 10_000})
	if err != nil {
		return facts, err
	}
	defer publisher.HangUp()
	file, err := os.Create(lines)
	if err != nil {
		return facts, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	out, r := bufio.NewWriterSize(file, 1<<20), rand.New(rand.NewPCG(1, 1))
	for n := range b.orders {
		m := facts.nextOrder(r, n == b.orders/2)
		if _, err := publisher.Publish(ctx, m); err != nil {
			return facts, err
		}
		_, _ = out.Write(append(m.Body, '\n')) // Flush reports an error
	}
	return facts, errors.Join(publisher.Wait(ctx), out.Flush())
}

// nextOrder makes an order whose tenant is near its start and whose total is at its end, and adds it to the facts.
func (f *orderFacts) nextOrder(r *rand.Rand, sought bool) client.Publishing {
	id, tenant, cents := fmt.Sprintf("%016x%016x", r.Uint64(), r.Uint64()), fmt.Sprint("t", r.IntN(tenants)), r.IntN(100_000)
	body := appendPurchase(fmt.Appendf(nil, `{"id":%q,"tenant":%q,`, id, tenant), r, 350+r.IntN(600))
	body = fmt.Appendf(body[:len(body)-1], `],"total":%.2f}`, float64(cents)/100)
	if sought {
		_, rest, _ := strings.Cut(string(body), `"email":"`)
		f.email, _, _ = strings.Cut(rest, `"`)
		f.id = id
	}
	switch {
	case tenant == "t3":
		if f.ofTenant3++; cents > 900_00 {
			f.few++
		}
	case cents > 100_00:
		f.most++
	}
	f.totalBytes += len(body)
	properties := amqp.Properties{DeliveryMode: amqp.Persistent, ContentType: "application/json", MessageID: id, Headers: amqp.Table{"tenant": tenant}}
	return client.Publishing{Keys: amqp.MakeKeys("", tenant), Header: amqp.AppendHeader(nil, uint64(len(body)), &properties), Body: body}
}
