package main_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

var recordReleased = flag.Bool("released.record", false, "add the current commands, routes, metrics and JSON fields to the released ones, and record the guides' commands")

// promises is a set of lines, each of which states one thing that programs may rely on. A line is false if it only follows from
// another, and need not be recorded.
type promises map[string]bool

func (p promises) add(format string, args ...any) {
	p[strings.TrimSpace(fmt.Sprintf(format, args...))] = true
}

// check reports every line of a released list that p lacks. With -released.record it then adds p to the list.
func (p promises) check(t *testing.T, list string) {
	t.Helper()
	file := filepath.Join(releasedFolders, list)
	text, err := os.ReadFile(file)
	if !*recordReleased {
		check(t, err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if _, kept := p[line]; !kept && !(platform.Portable && fromProc.MatchString(line)) {
			t.Errorf("released, and gone or changed: %s%s", line, p.codeInstead(line))
		}
		p[line] = true
	}
	if *recordReleased && !t.Failed() {
		maps.DeleteFunc(p, func(line string, recorded bool) bool { return !recorded || momentary.MatchString(line) })
		check(t, os.WriteFile(file, []byte(strings.Join(slices.Sorted(maps.Keys(p)), "\n")+"\n"), 0o644))
	}
}

// momentary matches the fields that a broker has only at times which no example can choose.
var momentary = regexp.MustCompile(`^json .*\.(oldest_unsent|rewrite |waits_for )`)

// fromProc matches the optional fields that need /proc.
var fromProc = regexp.MustCompile(`^json millrace bench.*\[\]\.(broker|growth|machine)\b`)

// codeInstead names the current exit code or HTTP status for a line that promises another one.
func (p promises) codeInstead(line string) string {
	if strings.HasPrefix(line, "exit ") || strings.HasPrefix(line, "status ") {
		_, request, _ := strings.Cut(line, ": ")
		for other := range p {
			if code, ok := strings.CutSuffix(other, ": "+request); ok {
				return ", today " + code
			}
		}
	}
	return ""
}

// releasedLines are run in order. Their exit codes are promised, and so are the fields that they print with --json.
// DIR holds the folders of releasedExamples, and KEY is the key of its backup. URL, API and LIVE are the AMQP URL, the API and the folder of a running broker.
var releasedLines = []string{
	"", "version", "--version", "--help", "dance", "log", "log --help", "log dance", "serve --nope", "serve extra", "serve --sync maybe",
	"serve --segment-size 1KiB", "bench --workload nope", "serve --data DIR/file",
	"log cat --json --data DIR/stopped",
	"log cat --json --data DIR/killed",
	"log cat --json --data DIR/none",
	"log tail -n 100 --json --data DIR/killed",
	"log ls --json --data DIR/stopped",
	"log ls --json --quick --data DIR/killed",
	"log stat --json --data DIR/killed",
	"log queue classic --json --data DIR/killed",
	"log queue nobody --data DIR/killed",
	"log explain --message-id id-0 --follow --json --data DIR/killed",
	"log verify --json --data DIR/stopped",
	"log verify --json --data DIR/damaged",
	"log verify --data DIR/none",
	"log verify --repair --json --data DIR/damaged",
	"log export --queue classic -o DIR/archive --json --data DIR/stopped",
	"log import DIR/archive --to-queue imported --declare --json --url URL",
	"log import DIR/archive --to-queue missing --url URL",
	"replay --queue classic --to-queue replayed --declare --flat-out --json --to-url URL --data DIR/stopped",
	"replay --dry-run --as-published --json --data DIR/stopped",
	"backup DIR/backup --json --data DIR/stopped",
	"backup DIR/backup --data DIR/stopped",
	"restore DIR/backup --json --data DIR/restored",
	"restore DIR/none --data DIR/again",
	"log rebuild-index --json --data DIR/stopped",
	"log compact --json --data DIR/stopped",
	"bench --messages 2000 --persistent --window 100 --latency --json",
	"bench --workload W4 --messages 2000 --json",
	"bench --workload W6 --messages 500 --size 8 --json",
	"bench --workload W11 --queues 100 --json",
	"bench limit --duration 50ms --json --data DIR",
	"log bindings --json --data DIR/full",
	"log bindings --exchange topic --key a.b.c --json --data DIR/full",
	"log cat --json --data DIR/full",
	"log stat --json --data DIR/full",
	"log queue unpurged --depth 1m --json --data DIR/full",
	"audit --json --data DIR/full",
	"serve --print-config --json",
	"log cat --json --data LIVE",
	"status --json --data LIVE",
	"status --json --url API",
	"status --data DIR/none",
	"attention --json --data LIVE",
	"vhost ls --json --data LIVE",
	"user ls --json --data LIVE",
	"permission ls --json --data LIVE",
	"policy ls --json --data LIVE",
	"limits ls --json --data LIVE",
	"exchange ls --json --data LIVE",
	"binding ls --json --data LIVE",
	"connection ls --json --data LIVE",
	"consumer ls --json --data LIVE",
	"mqtt sessions --json --data LIVE",
	"mqtt subscriptions --json --data LIVE",
	"mqtt retained --json --data LIVE",
	"queue ls --json --data LIVE",
	"queue show classic --json --data LIVE",
	"queue show nobody --data LIVE",
	"queue browse classic --json --data LIVE",
	"queue get classic --json --data LIVE",
	"queue declare scratch --data LIVE",
	"queue publish scratch hello --data LIVE",
	"queue pause scratch --data LIVE",
	"queue resume scratch --data LIVE",
	"queue move scratch work --data LIVE",
	"queue purge work --data LIVE",
	"undo --queue work --yes --json --data LIVE",
	"undo --queue work --yes --data LIVE",
	"rescue --json --data LIVE",
	"exchange declare scratch --data LIVE",
	"binding add scratch scratch key --data LIVE",
	"binding delete scratch scratch key --data LIVE",
	"exchange delete scratch --data LIVE",
	"queue delete scratch --data LIVE",
	"vhost add scratch --data LIVE",
	"permission set bob -p scratch --data LIVE",
	"permission clear bob -p scratch --data LIVE",
	"policy set scratch .* max-length=1 -p scratch --data LIVE",
	"policy delete scratch -p scratch --data LIVE",
	"limits set max-queues 1 -p scratch --data LIVE",
	"limits clear max-queues -p scratch --data LIVE",
	"vhost delete scratch --data LIVE",
	"user tags bob management --data LIVE",
	"user delete nobody --data LIVE",
	"definitions export DIR/definitions.json --data LIVE",
	"definitions import DIR/definitions.json --data LIVE",
	"queue waiting retrying --json --data LIVE",
	"queue release reminders --message-id released --json --data LIVE",
	"queue cancel reminders --all --json --data LIVE",
	"queue seek prices --to now --json --data LIVE",
	"queue seek prices --to now --yes --json --data LIVE",
	"transaction ls --json --data LIVE",
	"transaction show open --json --data LIVE",
	"transaction commit committed --data LIVE",
	"transaction rollback rolled-back --yes --data LIVE",
	"transaction commit unknown --data LIVE",
	"bridge ls --json --data LIVE",
	"bridge restart mail --data LIVE",
	"bridge delete mail --data LIVE",
	"mqtt get-retained state/kept --data LIVE",
	"cluster status --json --data LIVE",
	"cluster secret DIR/secret",
	"log cat --json --data DIR/work",
	"log search poison --json --data DIR/work",
	"log explain --message-id poison --json --data DIR/work",
	"log explain --message-id committed --json --data DIR/work",
	"log queue reminders --json --data DIR/work",
	"backup DIR/live-backup --partial --json --data LIVE",
	"backup DIR/live-backup --partial --force --json --url API",
	"backup - --data DIR/stopped",
	"restore DIR/live-backup --list --json",
	"restore DIR/live-backup --partial --verify --json",
	"restore DIR/live-backup --partial --dry-run --json --data DIR/again",
	"restore DIR/live-backup --until 1m --data DIR/again",
	"restore DIR/continuous/backup --key-file KEY --list --json",
	"restore DIR/continuous/backup --key-file KEY --verify --json",
	"restore DIR/continuous/backup --key-file KEY --until now --dry-run --json --data DIR/again",
	"restore DIR/continuous/backup --key-file KEY --until 2020-01-02 --data DIR/again",
	"restore DIR/continuous/backup --data DIR/again",
	"restore DIR/continuous/backup --key-file KEY --json --data DIR/again",
	"bridge resume --data LIVE",
	"health --data LIVE",
	"log cat --json --url API",
	"log search poison --json --url API",
	"log explain --message-id poison --json --url API",
	"log export --queue classic -o DIR/remote-archive --json --url API",
	"replay --queue priority --to-queue replayed --flat-out --json --url API",
	"audit --json --url API",
	"queue show bundled --json --data LIVE",
	"log cat --queue bundled --json --data LIVE",
	"queue messages dead --json --data LIVE",
	"queue groups dead --json --data LIVE",
	"queue download dead --data LIVE",
	"queue retry dead --dry-run --json --data LIVE",
	"queue discard dead --cause rejected --json --data LIVE",
	"file send parcels DIR/definitions.json --url URL",
	"file receive parcels DIR/received --url URL",
	"file clean parcels --data LIVE",
	"bridge add mqtt second mqtt://no..host second/# --data LIVE",
	"offset set bundled audit 2 --protocol stream --data LIVE",
	"offset ls bundled --json --data LIVE",
	"offset delete bundled audit --dry-run --json --data LIVE",
	"offset delete bundled audit --json --data LIVE",
	"offset forget-publishers bundled --keep 0 --dry-run --json --data LIVE",
	"queue move priority work --dry-run --json --data LIVE",
	"queue release retrying --all --dry-run --json --data LIVE",
	"queue cancel retrying --all --dry-run --json --data LIVE",
	"log cat --json --backup DIR/continuous/backup --key-file KEY",
	"log ls --json --data DIR/grouped",
	"log explain --message-id pinned-purge-0 --json --data DIR/grouped",
	"log explain --correlation-id order-1 --json --data LIVE",
	"audit --json --data DIR/grouped",
	"policy set losses ^priority$ max-length=1 --dry-run --data LIVE",
	"definitions import DIR/definitions.json --dry-run --data LIVE",
	"undo --vhost scratch --json --data LIVE",
	"undo --vhost scratch --yes --json --data LIVE",
	"queue show archive --json --data LIVE",
	"log queue archive --json --data LIVE",
	"log cat --queue archive --json --data LIVE",
	"log search --queue archive " + erasedText + " --json --data LIVE",
	"log ls --json --data LIVE",
	"erase --data LIVE",
	"erase " + erasedText + " --json --data LIVE",
	"erase " + erasedText + " --yes --count 2 --data LIVE",
	"erase " + erasedText + " --yes --json --data LIVE",
	"erase --status --json --data LIVE",
	"log ls --json --data DIR/erased",
	"log cat --json --data DIR/erased",
	"log verify --json --data DIR/erased",
	"audit --json --data DIR/erased",
	"log outcomes --json --data DIR/linked",
	"log outcomes --queue quorum --json --url API",
	"log cat --acked-by ann --json --data DIR/linked",
	"log stat --by outcome.result --json --data DIR/linked",
	"log explain --message-id linked --follow --json --data DIR/linked",
	"audit --json --data DIR/linked",
	"restore DIR/lines/backup --key-file KEY --list --json",
	"target init DIR/target",
	"target take-over DIR/lines/backup --key-file KEY",
	"vhost use-header other x-sequence --data LIVE",
	"queue purge classic --dry-run --json --data LIVE",
	"user delete bob --dry-run --data LIVE",
	"policy set losses ^priority$ max-length=1 --data LIVE",
	"policy set losses ^priority$ max-length=1 --yes --data LIVE",

	// The guides' commands of RabbitMQ's tools.
	"rabbitmq-diagnostics -q ping --data LIVE",
	"rabbitmqctl list_queues --data LIVE",
	"rabbitmqctl add_user mover secret --data LIVE",
	"rabbitmqctl set_user_tags mover impersonator --data LIVE",
	"rabbitmqctl set_permissions -p shop mover .* .* .* --data LIVE",
	"rabbitmqctl export_definitions DIR/rabbit.json --data LIVE",
	"rabbitmqctl list_queues -p shop name messages --data LIVE",
	"rabbitmqctl list_connections user --data LIVE",
	"rabbitmqctl import_definitions DIR/rabbit.json --data LIVE",
}

func TestReleasedCommandLineStays(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	today := promises{}
	listCommands(main.RootCommand(), today.add)
	b := startBusyBroker(t, binary)
	where := strings.NewReplacer(
		"DIR", releasedExamples(t), "URL", b.amqpURL("ann:secret", ""), "API", "http://ann:secret@"+b.httpAddr, "LIVE", b.Dir,
		"KEY", writeKeyFile(t))
	for _, line := range releasedLines {
		out := brokertest.RunBinary(t, binary, strings.Fields(where.Replace(line))...)
		today.add("exit %d: millrace %s", out.Code, line)
		if command, _, found := strings.Cut(line, " --json"); found {
			listFields(t, "json "+commandOf(command), out.Stdout, today.add)
		}
	}
	today.check(t, "commands.txt")
}

// startBusyBroker starts a broker that has an object of every kind, including connections, consumers and unacked messages.
func startBusyBroker(t *testing.T, binary string) *releasedBroker {
	t.Helper()
	dir := t.TempDir()
	check(t, unpack(filepath.Join(releasedFolders, "f782ebe", "stopped.tar.gz"), dir))
	b := startReleased(t, binary, dir, "--sync", "os", "--backup-to", t.TempDir(),
		"--transaction-check-after", "100ms", "--transaction-checks", "20") // the first comes soon, and the last after any test
	for _, section := range workSections {
		section.create(b)
	}
	createMQTTBridge(b)
	createBundles(b)
	createCold(b)
	streams := b.dialStreams("/")
	streams.Must(wire.DeclarePublisher, uint8(0), "meter", "bundled")
	streams.Read("bundled", 0, 4, map[string]string{"name": "billing"})
	c := b.dialAdmin()
	c.awaitReady("late", 1)
	c.declare("stamped", nil)
	c.publish("", "stamped", amqp.Publishing{Timestamp: time.Unix(1, 0), CorrelationId: "order-1"}) // for head_message_timestamp and timelines
	_, err := c.QueueDeclare("not durable", false, false, false, false, nil)
	check(t, err)
	c.store("", "not durable", "held")
	c.store("direct", "k", "routed")
	c.store("direct", "no binding", "unroutable")
	c.store("direct", "\xff", "\xff") // for the fields in base64
	check(t, c.get("classic").Ack(false))
	deliveries, err := c.Consume("quorum", "busy", false, false, false, false, amqp.Table{"x-priority": int32(1)})
	check(t, err)
	<-deliveries
	b.dialMQTT("sensor", mqtt.V5).BeginPublish(mqttMessage("plant/1/temperature", "busy", 1, 1))
	brokertest.Eventually(t, "the first base backup", func() bool {
		return strings.Contains(b.api().must("GET /metrics"), "millrace_backup_needs_base 0")
	})
	brokertest.Eventually(t, "the record of a check-back", func() bool { return strings.Contains(b.run("log cat --json"), `"checks":`) })
	return b
}

// listCommands lists a command, its flags and its subcommands.
func listCommands(c *cobra.Command, add printLine) {
	path := c.CommandPath()
	add("command %s", path)
	for _, alias := range c.Aliases {
		add("command %s %s", c.Parent().CommandPath(), alias)
	}
	each := func(f *pflag.Flag) {
		add("flag %s --%s %s", path, f.Name, f.Value.Type())
		if f.Shorthand != "" {
			add("flag %s -%s is --%s", path, f.Shorthand, f.Name)
		}
		if f.NoOptDefVal != "" && f.Value.Type() != "bool" {
			add("flag %s --%s goes without a value", path, f.Name)
		}
	}
	c.LocalFlags().VisitAll(each)
	c.InheritedFlags().VisitAll(each)
	for _, child := range c.Commands() {
		listCommands(child, add)
	}
}

// commandOf returns the command of a command line, without its arguments.
func commandOf(line string) string {
	c, _, err := main.RootCommand().Find(strings.Fields(line))
	if err != nil {
		return line
	}
	return c.CommandPath()
}

// releasedExamples returns a directory with the files that releasedLines need.
func releasedExamples(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, archive := range map[string]string{
		"stopped": "ade636a/stopped", "killed": "ade636a/killed", "damaged": "ade636a/stopped", "full": "f782ebe/stopped",
		"work": "894722e/stopped", "continuous": "c7c9e271/backups/continuous", "grouped": "2a4105cf/grouped", "erased": "40f479cc/grouped",
		"linked": "a695ed0b/stopped", "lines": "a695ed0b/backups/continuous",
	} {
		check(t, unpack(filepath.Join(releasedFolders, archive+".tar.gz"), filepath.Join(dir, name)))
	}
	segments, err := filepath.Glob(filepath.Join(dir, "damaged", "log", "0*.seg"))
	check(t, err)
	data, err := os.ReadFile(segments[0])
	check(t, err)
	data[bytes.Index(data, []byte("message 3"))] ^= 1
	check(t, os.WriteFile(segments[0], data, 0o644))
	check(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o644))
	check(t, os.Mkdir(filepath.Join(dir, "target"), 0o755))
	return dir
}

// listFields lists the fields of a sequence of JSON values.
func listFields(t *testing.T, source, text string, add printLine) {
	t.Helper()
	for decoder := json.NewDecoder(strings.NewReader(text)); decoder.More(); {
		var value any
		if err := decoder.Decode(&value); err != nil {
			t.Fatalf("%s: %v", source, err)
		}
		fieldsOf(value, source+": ", add)
	}
}

// opaqueObjects have keys that are data, such as header names, rather than fields.
var opaqueObjects = []string{"headers", "arguments", "definition", "client_properties", "paths"}

// fieldsOf lists the path and the type of every field in a value.
func fieldsOf(value any, at string, add printLine) {
	switch value := value.(type) {
	case map[string]any:
		if !strings.HasSuffix(at, " ") {
			add("%s object", at)
		}
		if slices.ContainsFunc(opaqueObjects, func(name string) bool { return strings.HasSuffix(at, "."+name) }) {
			return
		}
		for name, field := range value {
			fieldsOf(field, at+"."+name, add)
		}
	case []any:
		for _, element := range value {
			fieldsOf(element, at+"[]", add)
		}
	case nil:
	case float64:
		add("%s number", at)
	default:
		add("%s %T", at, value)
	}
}
