package main_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/tools/command"
)

func TestUnknownCommandIsNamedWhateverFollowsIt(t *testing.T) {
	eachCommand(commandTree(t), func(_ string, c *cobra.Command) {
		if !c.HasSubCommands() {
			return
		}
		parent := strings.Fields(c.CommandPath())[1:]
		child := c.Commands()[slices.IndexFunc(c.Commands(), (*cobra.Command).IsAvailableCommand)].Name()
		typo := child + "x"
		for _, args := range [][]string{
			slices.Concat(parent, []string{typo}),
			slices.Concat(parent, []string{typo, "--url", "u"}),
			slices.Concat(parent, []string{typo, "--data", "d", "operand"}),
			slices.Concat(parent, []string{typo, "--help"}),
			slices.Concat(parent, []string{"--data", "d", typo}),
			slices.Concat([]string{"help"}, parent, []string{typo}),
		} {
			_, stderr, code := runHere(t, args...)
			_, hint, named := strings.Cut(stderr, fmt.Sprintf("unknown command %q, did you mean", typo))
			if code != command.ExitUsage || !named || !strings.Contains(hint, child) {
				t.Errorf("%q: code %d, %q", args, code, stderr)
			}
		}
	})
	for line, want := range map[string]string{"search 4711 --data d": "'millrace log search'", "queue tail q": "'millrace log tail'", "user dance": "choose from add"} {
		if _, stderr, _ := runHere(t, strings.Fields(line)...); !strings.Contains(stderr, want) {
			t.Errorf("%s: %q lacks %s", line, stderr, want)
		}
	}
}

// tenants are the virtual hosts of startTenants. Their numbers sort differently as text.
var tenants = map[string]int{"acme": 9, "globex": 10, "initech": 2}

// startTenants starts a broker in which each tenant has rows in the lists.
func startTenants(t *testing.T) *brokertest.Broker {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	b := brokertest.Start(t, t.TempDir(), "--mqtt", "127.0.0.1:0")
	for host, n := range tenants {
		do := func(format string, args ...any) {
			t.Helper()
			line := fmt.Sprintf(format, args...)
			if _, stderr, code := runHere(t, append(strings.Fields(line), "--data", b.Dir)...); code != 0 {
				t.Fatalf("%s: %s", line, stderr)
			}
		}
		do("vhost add %s", host)
		do("user add user%d", n)
		for _, line := range []string{
			"permission set guest", "queue declare jobs", "queue declare idle", "topic-permission set guest amq.topic .* .*",
			"bridge add upstream up amqp://", fmt.Sprint("policy set p ^$ max-length=1 --priority ", n), fmt.Sprint("limits set max-queues 10", n),
		} {
			do("%s --vhost %s", line, host)
		}
		for range n {
			do("queue publish idle body --vhost %s", host)
		}
		do("queue publish idle open --header x-transaction-id=t%d --header x-transaction-check=idle --vhost %s", n, host)
		do("queue publish idle later --header x-opt-delivery-delay=%d --vhost %s", n*1_000_000, host)
		c := b.As("guest", "guest", host).Connect(t)
		check(t, c.Qos(n, 0, false))
		_, err := c.Chan.Channel.Consume("jobs", "", false, false, false, false, nil)
		check(t, err)

		m := mqtttest.DialClient(t, b.Announced(t, "^MQTT "), mqtt.V5, brokertest.Timeout)
		m.Connect(fmt.Sprint("meter", n), mqtttest.Login(host+":guest", "guest"), func(p *mqtt.Connect) { p.KeepAlive = uint16(100 * n) })
		m.Subscribe(mqtttest.Filter(fmt.Sprint("in/", n), 1))
		m.Publish(mqtt.Publish{QoS: 1, Retain: true, Topic: []byte("out"), Payload: []byte(strings.Repeat("x", n))})
	}
	return b
}

var tableTitle = regexp.MustCompile(`\S+( \S+)*`)

// cellsOf returns the cells below a title. A cell is aligned with either end of its title.
func cellsOf(table, title string) (cells []string) {
	lines := strings.Split(strings.TrimSuffix(table, "\n"), "\n")
	for _, head := range tableTitle.FindAllStringIndex(lines[0], -1) {
		if lines[0][head[0]:head[1]] != title {
			continue
		}
		for _, line := range lines[1:] {
			cell := ""
			for _, at := range tableTitle.FindAllStringIndex(line, -1) {
				if at[0] == head[0] || at[1] == head[1] {
					cell = line[at[0]:at[1]]
				}
			}
			cells = append(cells, cell)
		}
	}
	return cells
}

// compareCells orders numbers and durations by their values.
func compareCells(a, b string) int {
	value := func(cell string) float64 {
		if n, err := strconv.ParseFloat(cell, 64); err == nil {
			return n
		}
		d, _ := units.ParseDuration(cell)
		return d.Seconds()
	}
	return cmp.Or(cmp.Compare(value(a), value(b)), cmp.Compare(a, b))
}

func TestListsSortByTheirColumnsAndNameVirtualHosts(t *testing.T) {
	brokertest.NeedsProcess(t)
	b := startTenants(t)
	for host := range tenants {
		if _, stderr, code := runHere(t, "context", "add", host, "http://127.0.0.1:1/"+host); code != 0 {
			t.Fatal(stderr)
		}
	}
	b.Operate(t, "queue", "declare", "prices", "--type", "stream")
	for host, n := range tenants {
		for range n {
			b.Operate(t, "queue", "publish", "prices", "1")
		}
		b.Operate(t, "offset", "set", "prices", host, fmt.Sprint(n-1))
	}
	operands := map[string][]string{"offset ls": {"prices"}, "queue waiting": {"idle", "--vhost", "acme"}}
	eachCommand(commandTree(t), func(name string, c *cobra.Command) {
		if c.Flag("sort") == nil {
			if c.Name() == "ls" && name != "log ls" { // the log's files have one order
				t.Errorf("%s needs --sort", name)
			}
			return
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			list := func(flags ...string) (table, stderr string, code int) {
				if c.Flag("data") != nil {
					flags = append(flags, "--data", b.Dir)
				}
				return runHere(t, slices.Concat(strings.Fields(name), operands[name], flags)...)
			}
			table, stderr, code := list()
			if code != 0 {
				t.Fatal(stderr)
			}
			head, _, _ := strings.Cut(table, "\n")
			titles := tableTitle.FindAllString(head, -1)
			for _, title := range titles {
				sorted, stderr, code := list("--sort", strings.ToLower(title), "--reverse")
				cells := cellsOf(sorted, title)
				if code != 0 || !slices.IsSortedFunc(cells, compareCells) {
					t.Fatalf("--sort %s: %s%s", title, stderr, sorted)
				}
				first, _, _ := list("--sort", title, "-n", "1")
				if got := cellsOf(first, title); len(got) > 0 && !strings.Contains(title, "/S") && got[0] != cells[len(cells)-1] { // rates change
					t.Errorf("--sort %s -n 1 gave\n%swhile the list is\n%s", title, first, sorted)
				}
			}
			for host := range tenants {
				if f := c.Flag("vhost"); f != nil && f.DefValue == "" && name != "user ls" && !strings.Contains(table, host) {
					t.Errorf("the list does not name %s:\n%s", host, table)
				}
			}
			if len(titles) == 0 {
				t.Fatal("the list is empty")
			}
			wanted := strings.ReplaceAll(strings.ToLower(titles[0]), " ", "-")
			if _, stderr, code := list("--sort", wanted+"x", "-n", "1"); code != command.ExitUsage || !strings.Contains(stderr, `did you mean "`+wanted+`"`) {
				t.Errorf("--sort %sx: code %d, %q", wanted, code, stderr)
			}
		})
	})
}

func TestBrokerWithoutARouteIsReported(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path != "/api/bridges" {
			fmt.Fprint(w, "{}")
			return
		}
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"reason":"Not Found"}`)
	}))
	defer server.Close()
	for _, line := range []string{
		"queue move a b --dry-run", "queue release q --all --dry-run", "policy set p . max-length=1 --dry-run", "undo --vhost shop", "bridge ls",
	} {
		if _, stderr, code := runHere(t, append(strings.Fields(line), "--url", server.URL)...); code != command.ExitFailed || !strings.Contains(stderr, "does not support") {
			t.Errorf("%s: code %d, %q", line, code, stderr)
		}
	}
	t.Setenv("MILLRACE_URL", server.URL)
	if out := runBelow(t.Context(), nil, []string{"rabbitmqctl", "delete_user", "ann"}); out.Code == 0 || !strings.Contains(out.Stderr, "does not support") {
		t.Errorf("delete_user: %+v", out)
	}
}
