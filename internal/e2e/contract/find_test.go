package contract

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// finder is a row: a command or a route that selects messages by their content. The console's pages use the routes.
type finder struct {
	run     string   // a route has $query, or $fields in its body; a command gets flags
	filters []string // the flags or fields that take a test; "" is the argument of a search
	count   string   // the field with the number of chosen messages, if the result does not name them
	then    string   // prints the chosen messages, if run does not
	exit    int      // the exit code, given that some bodies are unreadable
	most    int      // it shows no more messages than this; 0 is all
	// unroutable has the orders reach no queue. Those of AMQP 1.0 are left out, because their sender would get them back.
	unroutable bool
}

var (
	logFilters   = []string{"selector", "body", "body-regexp", "where"}
	queueFilters = []string{"selector", "text"}
)

const listChosen = `POST /api/queues/$vhost/chosen/messages/list {"count":100}`

var finders = []finder{
	{run: "log search --json --limit 0", filters: append([]string{""}, logFilters...)},
	{run: "log cat --json", filters: logFilters},
	{run: "log tail --json --lines 100", filters: logFilters},
	{run: "log stat --json", filters: logFilters, count: "records"},
	{run: "log outcomes --json", filters: logFilters},
	{run: "log explain --json", filters: []string{"selector"}, most: 10},
	{run: "log export --json -o $file", filters: logFilters, count: "messages"},
	{run: "log import $archive --to-queue chosen --url $api", filters: logFilters, then: listChosen},
	{run: "replay --to-queue chosen --flat-out --url $api", filters: logFilters, then: listChosen},
	{run: "queue messages orders --json -n 100", filters: queueFilters},
	{run: "queue download orders", filters: queueFilters},
	{run: "queue groups orders --json", filters: queueFilters, count: "matched"},
	{run: "queue retry orders --to chosen --yes", filters: queueFilters, then: listChosen},
	{run: "queue discard orders --yes --json", filters: queueFilters, count: "done"},
	{run: "erase --json", filters: append([]string{""}, logFilters...), count: "messages", exit: 1},
	{run: `POST /api/erase {"select":{"vhost":"$vhost",$flags}}`, filters: logFilters, count: "messages"},
	{run: "GET /api/search?vhost=$vhost&limit=100&$query", filters: []string{"selector", "text"}},
	{run: "GET /api/log/cat?vhost=$vhost&$query", filters: logFilters},
	{run: `POST /api/replay/$vhost {"to_queue":"chosen","select":{$flags}}`, filters: logFilters, then: listChosen},
	{run: `POST /api/rescue/$vhost {"select":{$flags}}`, filters: logFilters, then: listChosen, unroutable: true},
	{run: `POST /api/queues/$vhost/orders/messages/list {"count":100,$fields}`, filters: queueFilters},
	{run: `POST /api/queues/$vhost/orders/messages/download {$fields}`, filters: queueFilters},
	{run: `POST /api/queues/$vhost/orders/messages/groups {$fields}`, filters: queueFilters, count: "matched"},
	{run: `POST /api/queues/$vhost/orders/messages/retry {"to_queue":"chosen",$fields}`, filters: queueFilters, then: listChosen},
	{run: `POST /api/queues/$vhost/orders/messages/discard {$fields}`, filters: queueFilters, count: "done"},
}

// question is what a user asks of the orders.
type question struct {
	filter, test     string
	missing          bool // it asks for the orders without a currency, and not for the customer
	decodes, include bool
}

func (q question) String() string {
	return fmt.Sprintf("%s,missing=%t,decode=%t,include=%t", q.filter, q.missing, q.decodes, q.include)
}

func questionsFor(filter string) []question {
	test := map[string]string{
		"selector": "body.customer = '" + strings.ReplaceAll(customer, "'", "''") + "'", "body-regexp": regexp.QuoteMeta(customer),
		"where": fmt.Sprintf("body contains %q", customer),
	}[filter]
	if test == "" {
		test = customer
	}
	all := []question{{filter: filter, test: test, decodes: true}}
	if filter == "selector" {
		const lacking = "body.currency IS NULL"
		all = append(all, question{filter: filter, test: lacking, missing: true}, question{filter: filter, test: lacking, missing: true, decodes: true, include: true})
	}
	return all
}

// answer says whether an order must be chosen, and whether it must be counted as unreadable.
func (q question) answer(o sample) (chosen, counted bool) {
	if o.unreadable || o.Binary && !q.decodes || o.cutOff && q.filter == "selector" {
		return q.include, true
	}
	return q.missing && o.noCurrency || !q.missing && !o.other, false
}

func TestFind(t *testing.T) {
	brokertest.NeedsProcess(t)
	orders, schema := everyOrder(t), writeShopSchema(t)
	for name, start := range map[string]func(*testing.T, ...string) *site{"node": startNode, "cluster": startCluster} {
		t.Run(name, func(t *testing.T) {
			// All cells publish the same orders. An erasure would take another cell's replayed ones for copies, so it gets a site without replays.
			common, erasing := start(t, "--schema", schema), start(t, "--schema", schema)
			for _, f := range finders {
				s := common
				if strings.HasSuffix(f.name(), "erase") {
					s = erasing
				}
				if s.shards > 0 && (strings.HasPrefix(f.run, "GET /api/log/") || f.most > 0) { // these read one group
					continue
				}
				for _, filter := range f.filters {
					for _, q := range questionsFor(filter) {
						if q.include && f.most > 0 || s.shards > 0 && filter != f.filters[0] { // explain has no such flag; groups do not change a filter
							continue
						}
						t.Run(f.name()+"/"+q.String(), func(t *testing.T) {
							t.Parallel()
							s := s
							if f.most > 0 { // explain reads all virtual hosts
								s = start(t)
							}
							c := s.newCell(t)
							c.variables["schema"] = schema
							orders, exchange := orders, ""
							if f.unroutable {
								orders, exchange = slices.DeleteFunc(slices.Clone(orders), func(o sample) bool { return o.value != nil }), "amq.fanout"
							}
							c.publishEvery(orders, exchange)
							c.must("POST /api/bindings/$vhost/e/amq.fanout/q/chosen {}")
							c.wantFound(f, q, orders)
						})
					}
				}
			}
		})
	}
}

// A group runs two searches at a time, and neither may need a third.
func TestSearchesOfAShardedHostDoNotWaitForEachOther(t *testing.T) {
	brokertest.NeedsProcess(t)
	c := startCluster(t).newCell(t)
	done := make(chan error, 8)
	for range cap(done) {
		go func() {
			_, err := c.do("GET /api/search?vhost=$vhost&text=4711")
			done <- err
		}()
	}
	for range cap(done) {
		select {
		case err := <-done:
			c.Must(err)
		case <-time.After(4 * brokertest.Timeout):
			t.Fatal("the searches have not ended")
		}
	}
}

// name returns the row's command, or its route with stars for the names.
func (f finder) name() string {
	if isRequest(f.run) {
		route := regexp.MustCompile(`^\w+ [^? ]+`).FindString(f.run)
		return strings.NewReplacer("$vhost", "*", "orders", "*", "/cat", "/*").Replace(route)
	}
	return regexp.MustCompile(`^(replay|erase|\w+ \w+)`).FindString(f.run)
}

// wantFound is the promise: a filter chooses each message whose text passes it and no other, and counts those that it could not read.
func (c *cell) wantFound(f finder, q question, orders []sample) {
	result, warnings := c.ask(f, q)
	listed := result
	if f.then != "" {
		listed = c.must(f.then)
	}
	want, unreadable, shown := 0, 0, 0
	for _, o := range orders {
		chosen, counted := q.answer(o)
		has := strings.Contains(listed, `".`+o.Name+`."`)
		if f.count == "" && has != chosen && (has || f.most == 0) {
			c.t.Errorf("%s: chosen is %t, want %t", o.Name, has, chosen)
		}
		want, unreadable, shown = want+oneIf(chosen), unreadable+oneIf(counted), shown+oneIf(has)
	}
	total := result
	if f.name() == "log stat" { // its total comes first
		total, _, _ = strings.Cut(result, "\n")
	}
	if f.count != "" && c.number(total, f.count) != want || f.most > 0 && shown != min(want, f.most) {
		c.t.Errorf("want %d messages in %s", want, result)
	}
	said := regexp.MustCompile(fmt.Sprintf(`\b%d messages could not be decoded.*record \d+: \w|"undecoded":\{"bodies":%[1]d,"record":\d+,"reason":"\w`, unreadable))
	if !said.MatchString(result + warnings) {
		c.t.Errorf("the result does not count %d unreadable bodies: %s\n%s", unreadable, result[max(0, len(result)-500):], warnings)
	}
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

// ask runs a row with a question.
func (c *cell) ask(f finder, q question) (result, warnings string) {
	flags := map[string]any{q.filter: q.test}
	if q.decodes {
		flags["decode-as"] = "auto"
	}
	if q.include {
		flags["include-undecoded"] = true
	}
	if isRequest(f.run) {
		query, fields, texts := url.Values{}, map[string]any{}, map[string]any{}
		for name, value := range flags {
			query.Set(name, fmt.Sprint(value))
			fields[strings.ReplaceAll(name, "-", "_")], texts[name] = value, fmt.Sprint(value)
		}
		c.variables["query"], c.variables["fields"], c.variables["flags"] = query.Encode(), members(fields), members(texts)
		return c.must(f.run), ""
	}
	c.variables["file"], c.variables["archive"] = filepath.Join(c.t.TempDir(), "chosen"), filepath.Join(c.t.TempDir(), "all")
	if strings.Contains(f.run, "$archive") {
		c.must("log export -o $archive")
	}
	args := strings.Fields(os.Expand(f.run, func(name string) string { return c.variables[name] }))
	for name, value := range flags {
		args = append(args, strings.TrimPrefix(fmt.Sprintf("--%s=%v", name, value), "--="))
	}
	if q.decodes {
		args = append(args, "--schema", c.variables["schema"])
	}
	done := brokertest.Run(c.t, c.withPlace(args)...)
	if done.Code != f.exit {
		c.t.Fatalf("%q: exit code %d: %s%s", args, done.Code, done.Stdout, done.Stderr)
	}
	return done.Stdout, done.Stderr
}

// members returns a JSON object without its braces.
func members(object map[string]any) string {
	text, _ := json.Marshal(object)
	return string(text[1 : len(text)-1])
}
