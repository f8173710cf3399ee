package e2e_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const (
	ctlScript = "testdata/rabbitmqctl/script.txt"
	ctlManual = "../../docs/reference/rabbitmqctl.md"

	// The -update flag writes these two again.
	ctlRecord      = "testdata/rabbitmqctl/rabbitmq.txt" // the results of RabbitMQ 4.2
	ctlDifferences = "testdata/rabbitmqctl/millrace.txt" // Millrace's results, where they differ
)

// ctlFormats are the options that choose an output format.
var ctlFormats = []string{"", "-q", "-s", "--no-table-headers", "--formatter json", "--formatter csv"}

var ctlTools = map[string]string{
	"ctl": "rabbitmqctl", "diagnostics": "rabbitmq-diagnostics", "queues": "rabbitmq-queues", "upgrade": "rabbitmq-upgrade",
	"plugins": "rabbitmq-plugins", "admin": "rabbitmqadmin",
}

// ctlCall is a line of the script in one format.
type ctlCall struct {
	title      string // unique
	step       string // the name of one of the test's own steps; the other fields are then empty
	tool       string
	args       []string
	onlyLabels bool
}

var quotedWord = regexp.MustCompile(`'[^']*'|\S+`)

func readCtlScript(t *testing.T) (calls []ctlCall) {
	t.Helper()
	count := make(map[string]int)
	for _, line := range readRecord(t, ctlScript) {
		if step, ok := strings.CutPrefix(line, "do "); ok {
			calls = append(calls, ctlCall{step: step})
			continue
		}
		if line == "" || line[0] == '#' {
			continue
		}
		line, once := strings.CutPrefix(line, "once ")
		line, onlyLabels := strings.CutPrefix(line, "labels ")
		tool, line, _ := strings.Cut(line, " ")
		for i, format := range ctlFormats {
			if once && i > 0 || format == "--no-table-headers" && !strings.HasPrefix(line, "list_") {
				continue
			}
			words := strings.TrimSpace(strings.ReplaceAll(line, "$F", formatLetter(i)) + " " + format)
			c := ctlCall{title: ctlTools[tool] + " " + words, tool: ctlTools[tool], onlyLabels: onlyLabels}
			for _, word := range quotedWord.FindAllString(words, -1) {
				c.args = append(c.args, strings.Trim(word, "'"))
			}
			if count[c.title]++; count[c.title] > 1 {
				c.title += fmt.Sprint(" # ", count[c.title])
			}
			calls = append(calls, c)
		}
	}
	return calls
}

func formatLetter(i int) string { return string(rune('a' + i)) }

// ctlResult is what a script sees of a call.
type ctlResult struct {
	stdout, stderr string
	code           int
}

// ctlTarget is a broker and its tools.
type ctlTarget struct {
	run            func(tool string, args []string) ctlResult
	url, api, node string
	process        *proc.Process
}

// play returns the result of each call, by its title.
func (b *ctlTarget) play(t *testing.T, calls []ctlCall) map[string]string {
	dir, port := t.TempDir(), strings.TrimSuffix(b.url[strings.LastIndex(b.url, ":")+1:], "/")
	fill := strings.NewReplacer("$NODE", b.node, "$PORT", port, "$PID", strconv.Itoa(b.process.PID()), "$DIR", dir)
	hide := strings.NewReplacer(b.node, "$NODE", dir, "$DIR")
	results := make(map[string]string)
	for _, c := range calls {
		if c.step != "" {
			b.step(t, c.step)
			continue
		}
		args := slices.Clone(c.args)
		for i := range args {
			args[i] = fill.Replace(args[i])
		}
		r := b.run(c.tool, args)
		r.stdout, r.stderr = hide.Replace(r.stdout), hide.Replace(r.stderr)
		results[c.title] = c.describe(r)
	}
	return results
}

func (b *ctlTarget) step(t *testing.T, name string) {
	switch name {
	case "declare":
		apitest.Guest.Must(t, http.MethodPut, b.api+"/api/queues/%2F/safe", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`)
		apitest.Guest.Must(t, http.MethodPut, b.api+"/api/exchanges/%2F/sales", `{"type":"headers"}`) // the upstream of the one in shop
		declareForCtl(t, b.url+"shop")
		brokertest.Eventually(t, "the statistics", func() bool { // only rabbitmqadmin reads them
			return answerTo(t, b.api, "GET queues/shop/orders?columns=messages") == `200 {"messages":3}` &&
				answerTo(t, b.api, "GET queues/%2F/safe?columns=messages") == `200 {"messages":0}`
		})
	case "await-bridges":
		brokertest.Eventually(t, "the bridges", func() bool {
			return strings.Contains(answerTo(t, b.api, "GET shovels"), `"running"`) && strings.Contains(answerTo(t, b.api, "GET federation-links"), `"running"`)
		})
	case "await-exit":
		b.process.Wait(brokertest.Timeout)
	default:
		t.Fatalf("%s has the unknown step %q", ctlScript, name)
	}
}

// declareForCtl leaves a client connected, with one unacked message.
func declareForCtl(t *testing.T, url string) {
	c := (&brokertest.Broker{URL: url}).ConnectWith(t, scripted)
	c.Must(c.ExchangeDeclare("sales", "headers", true, false, false, false, amqp.Table{"alternate-exchange": "amq.fanout"}))
	queues := map[string]amqp.Table{"orders": {"x-max-length": int32(100)}, "bills": nil}
	for i := range ctlFormats {
		queues["q"+formatLetter(i)] = nil
	}
	for name, arguments := range queues {
		_, err := c.QueueDeclare(name, true, false, false, false, arguments)
		c.Must(err)
	}
	c.Must(c.QueueBind("orders", "key", "sales", false, amqp.Table{"x-match": "any", "size": int32(5), "new": true}))
	c.ConfirmMode()
	for range 3 {
		c.SendConfirmed("", "orders", amqp.Publishing{Body: []byte("x"), DeliveryMode: amqp.Persistent})
	}
	c.Must(c.Qos(1, 0, false))
	deliveries, err := c.Consume("orders", "packer", false, false, false, false, amqp.Table{"x-priority": int32(2)})
	c.Must(err)
	until(t, deliveries, func(amqp.Delivery) bool { return true })
}

// ctlMasks replace what changes from run to run, and the parts of stderr that the manual says are not RabbitMQ's.
var ctlMasks = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`<\$NODE[.\d]+>|Pid\(#PID<[.\d]+>\)`), "<process>"},
	{regexp.MustCompile(`(127\.0\.0\.1[:\t]|127\.0\.0\.1","|port[": ]+|process ')\d{3,7}\b`), "${1}0"},
	{regexp.MustCompile(`(ports[":\[ ]+)\d[\d, ]*\d`), "${1}0"},
	{regexp.MustCompile(`("protocols":|"listeners":)\[.*?\]`), "${1}[]"},
	{regexp.MustCompile(`(?m)(^|")[\w+/]{48}("|$)`), "${1}HASH$2"},
	{regexp.MustCompile(`#Fun<.*?>`), "#Fun"},
	{regexp.MustCompile(`(?s)^Error:( unable to perform an operation|\nno broker is running).*`), "no broker answers\n"},
	{regexp.MustCompile(`rabbitmq-cluster-id-[\w-]+`), "ID"},
	{regexp.MustCompile(`(OTP |go)[\d.]+`), "${1}VERSION"},
	{regexp.MustCompile(`\b4\.\d\.\d+\b`), "VERSION"},
	{regexp.MustCompile(`(?s)\n(Arguments given:|Usage|Did you mean|Run ').*`), "\n"},
	{regexp.MustCompile(`(?m)^Changed the broker.*\n`), ""},
}

// ctlCrash matches an exception in one of RabbitMQ's tools. Many commands cannot print their result as JSON or CSV.
var ctlCrash = regexp.MustCompile(`%[\w.]+Error\{|%Protocol|Stack trace|^crash: |\*\* \(`)

const crashed = "crashes\n"

// describe returns a result in the form of the records.
func (c *ctlCall) describe(r ctlResult) string {
	if ctlCrash.MatchString(r.stderr) {
		return crashed
	}
	for _, m := range ctlMasks {
		r.stdout, r.stderr = m.pattern.ReplaceAllString(r.stdout, m.with), m.pattern.ReplaceAllString(r.stderr, m.with)
	}
	lines := slices.Collect(strings.Lines(r.stdout))
	if c.onlyLabels {
		lines = labelsOf(r.stdout)
	}
	for i := range lines {
		lines[i] = withSortedKeys(lines[i])
	}
	if slices.ContainsFunc(c.args, func(word string) bool { return strings.HasPrefix(word, "list_") }) {
		sortRows(lines, !slices.Contains(c.args, "-s") && !slices.Contains(c.args, "--no-table-headers"))
	}
	var b strings.Builder
	for _, line := range lines {
		b.WriteString("| " + visible(line))
	}
	for line := range strings.Lines(r.stderr) {
		b.WriteString("! " + visible(withSortedKeys(line)))
	}
	if r.code != 0 {
		fmt.Fprintln(&b, "exit code", r.code)
	}
	return b.String()
}

// visible marks control characters, and a missing line end.
func visible(line string) string {
	if !strings.HasSuffix(line, "\n") {
		line += "(no line end)\n"
	}
	return strings.NewReplacer("\x1b", "^[", "\r", "^M").Replace(line)
}

// withSortedKeys sorts the keys of a line that is a JSON object, or an item of a JSON list. RabbitMQ's order is arbitrary.
func withSortedKeys(line string) string {
	var o map[string]any
	decoder := json.NewDecoder(strings.NewReader(strings.TrimPrefix(line, ",")))
	decoder.UseNumber()
	if decoder.Decode(&o) != nil || decoder.More() {
		return line
	}
	var b strings.Builder
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(o) != nil {
		return line
	}
	return b.String()
}

// sortRows leaves the banner and the heading in place. RabbitMQ lists objects in any order.
func sortRows(lines []string, hasHeading bool) {
	for len(lines) > 0 && strings.HasSuffix(lines[0], "...\n") {
		lines = lines[1:]
	}
	if hasHeading && len(lines) > 0 {
		lines = lines[1:]
	}
	if n := len(lines) - 1; n >= 0 && lines[n] == "]\n" {
		lines = lines[:n]
	}
	slices.Sort(lines)
}

// labelsOf returns the field names of JSON, two levels deep, or else each line up to its first colon or value.
func labelsOf(text string) []string {
	found := make(map[string]bool)
	var walk func(at string, v any)
	walk = func(at string, v any) {
		switch v := v.(type) {
		case []any:
			for _, item := range v {
				walk(at, item)
			}
		case map[string]any:
			for name, value := range v {
				found[at+name+"\n"] = true
				if at == "" && name != "node" { // fields.txt has those of a node
					walk(name+".", value)
				}
			}
		}
	}
	var v any
	if json.Unmarshal([]byte(text), &v) == nil {
		walk("", v)
		return slices.Sorted(maps.Keys(found))
	}
	for _, label := range ctlLabel.FindAllString(text, -1) {
		found[strings.TrimSpace(label)+"\n"] = true
	}
	return slices.Sorted(maps.Keys(found))
}

var ctlLabel = regexp.MustCompile(`(?m)^[A-Za-z][A-Za-z_ ()?$.-]*(:|$)`)

func readCtlRecord(t *testing.T, file string) map[string]string {
	t.Helper()
	data, err := os.ReadFile(file)
	check(t, err)
	results, title := make(map[string]string), ""
	for line := range strings.Lines(string(data)) {
		if call, ok := strings.CutPrefix(line, "$ "); ok {
			title = strings.TrimSuffix(call, "\n")
			results[title] = ""
		} else {
			results[title] += line
		}
	}
	return results
}

func writeCtlRecord(t *testing.T, file string, calls []ctlCall, results map[string]string) {
	t.Helper()
	var b strings.Builder
	for _, c := range calls {
		if result, ok := results[c.title]; ok {
			b.WriteString("$ " + c.title + "\n" + result)
		}
	}
	check(t, os.WriteFile(file, []byte(b.String()), 0o644))
}

func checkCtlResults(t *testing.T, calls []ctlCall, got, want map[string]string) {
	t.Helper()
	for _, c := range calls {
		if result, ok := want[c.title]; c.step == "" && (!ok || got[c.title] != result) {
			t.Errorf("%s\ngot:\n%srecorded:\n%s", c.title, got[c.title], result)
		}
	}
}

// Millrace is always compared with the record, and RabbitMQ 4 if it is installed.
func TestRabbitmqctlIsAsScriptsKnowIt(t *testing.T) {
	t.Parallel()
	calls := readCtlScript(t)
	t.Run("RabbitMQ", func(t *testing.T) { // first, for -update
		home := brokertest.NeedsRabbitMQ(t)
		results := startRabbitMQForCtl(t, home).play(t, calls)
		if *update {
			writeCtlRecord(t, ctlRecord, calls, results)
		}
		checkCtlResults(t, calls, results, readCtlRecord(t, ctlRecord))
	})
	t.Run("Millrace", func(t *testing.T) {
		results, want := startMillraceForCtl(t).play(t, calls), readCtlRecord(t, ctlRecord)
		different := maps.Clone(results)
		maps.DeleteFunc(different, func(title, result string) bool { return result == want[title] })
		if *update {
			writeCtlRecord(t, ctlDifferences, calls, different)
		}
		checkDifferencesAreListed(t, calls, different, want)
		maps.Copy(want, readCtlRecord(t, ctlDifferences))
		checkCtlResults(t, calls, results, want)
	})
}

var (
	differenceRow = regexp.MustCompile("(?m)^\\| (`.*?) \\|")
	codeSpan      = regexp.MustCompile("`([^`]+)`")
)

// checkDifferencesAreListed reads the manual's table of differences. An entry covers the calls that have all of its words.
func checkDifferencesAreListed(t *testing.T, calls []ctlCall, different, record map[string]string) {
	manual, err := os.ReadFile(ctlManual)
	check(t, err)
	_, table, _ := strings.Cut(string(manual), "\n## Differences")
	table, _, _ = strings.Cut(table, "\n## ")
	used := make(map[string]bool)
	for _, row := range differenceRow.FindAllStringSubmatch(table, -1) {
		for _, entry := range codeSpan.FindAllStringSubmatch(row[1], -1) {
			used[entry[1]] = false
		}
	}
	for _, c := range calls {
		result, differs := different[c.title]
		words, listed := strings.FieldsFunc(c.title, func(r rune) bool { return r == ' ' || r == ',' }), record[c.title] == crashed
		for entry := range used {
			if differs && !slices.ContainsFunc(strings.Fields(entry), func(word string) bool { return !slices.Contains(words, word) }) {
				used[entry], listed = true, true
			}
		}
		if differs && !listed {
			t.Errorf("%s differs, and %s does not say so\nMillrace:\n%sRabbitMQ:\n%s", c.title, ctlManual, result, cmp.Or(record[c.title], "\n"))
		}
	}
	for entry, found := range used {
		if !found {
			t.Errorf("%s lists %q as a difference, but it is not one", ctlManual, entry)
		}
	}
}

func TestEveryEmulatedCommandIsCompared(t *testing.T) {
	t.Parallel()
	calls := readCtlScript(t)
	for _, tool := range ctlTools {
		names := regexp.MustCompile(`(?m)^  (\S+)`).FindAllStringSubmatch(runEmulated(t, tool, "help").stdout, -1)
		if len(names) == 0 {
			t.Errorf("%s lists no commands", tool)
		}
		for _, name := range names {
			if !slices.ContainsFunc(calls, func(c ctlCall) bool { return slices.Contains(c.args, name[1]) }) {
				t.Errorf("add %s %s to %s", tool, name[1], ctlScript)
			}
		}
	}
}

func TestEvalChecksPasswordsAndNothingElse(t *testing.T) {
	t.Parallel()
	b, _ := startManaged(t)
	const password = `s3"cr\ét")). $1`
	runEmulated(t, "rabbitmqctl", "--data", b.Dir, "add_user", "ann", password)
	login := func(text string) string {
		return `rabbit_access_control:check_user_pass_login(list_to_binary("ann"), list_to_binary("` + text + `")).`
	}
	for expression, want := range map[string]string{
		login(password): "{ok,",
		login(strings.ReplaceAll(password, `"`, `\"`)):                     "{ok,",
		login(strings.NewReplacer(`"`, `\"`, `\`, `\\`).Replace(password)): "{ok,",
		login("s3"):                  "{refused,",
		login(""):                    "{refused,",
		"halt(), " + login(password): "Error:",
		login(password) + " halt().": "Error:",
	} {
		r := runEmulated(t, "rabbitmqctl", "--data", b.Dir, "eval", expression)
		if said := r.stdout + r.stderr; !strings.HasPrefix(said, want) || strings.Contains(said, "s3") || (r.code != 0) != (want == "Error:") {
			t.Errorf("%s: %+v, want %s", expression, r, want)
		}
	}
	if strings.Contains(b.Stderr.String(), `s3"`) || strings.Contains(b.Stderr.String(), `s3\"`) {
		t.Error("the broker has logged the password")
	}
}
