package main_test

import (
	"encoding/csv"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/millracetest"
)

// releasedGuides has the command lines of the last release's README and guides, as CSV with spaces for commas. Their rabbitmqctl commands
// are in releasedLines.
const releasedGuides = releasedFolders + "/guides.txt"

// mentionedCommand matches a command in a sentence, which may lack its arguments.
var mentionedCommand = regexp.MustCompile("`(millrace [^`]+)`")

// recordGuides replaces releasedGuides with the commands of the current README and guides.
func recordGuides(t *testing.T) {
	guides, err := fs.Glob(os.DirFS(repositoryRoot), "docs/*.md")
	check(t, err)
	var lines [][]string
	for _, name := range append(guides, "README.md") {
		page := readPage(t, name)
		lines = append(lines, examplesIn(page)...)
		for _, mention := range mentionedCommand.FindAllStringSubmatch(strings.ReplaceAll(page, "\n", " "), -1) {
			for _, args := range commandsIn(mention[1]) {
				lines = append(lines, append(args, "…"))
			}
		}
	}
	slices.SortFunc(lines, slices.Compare)
	var text strings.Builder
	w := csv.NewWriter(&text)
	w.Comma = ' '
	check(t, w.WriteAll(slices.CompactFunc(lines, slices.Equal)))
	check(t, os.WriteFile(releasedGuides, []byte(text.String()), 0o644))
}

// checkedByBroker are the commands whose arguments only a broker can check, and which need nothing but a virtual host.
var checkedByBroker = []string{"millrace exchange declare", "millrace policy set", "millrace queue declare"}

// TestReleasedGuidesStillWork parses every command line of the last release's guides, and runs those of checkedByBroker.
func TestReleasedGuidesStillWork(t *testing.T) {
	if *recordReleased {
		recordGuides(t)
	}
	text, err := os.ReadFile(releasedGuides)
	check(t, err)
	r := csv.NewReader(strings.NewReader(string(text)))
	r.Comma, r.FieldsPerRecord = ' ', -1
	lines, err := r.ReadAll()
	check(t, err)
	var toRun [][]string
	for _, args := range lines {
		line := strings.Join(args, " ")
		if err := checkExample(t, args); err != nil {
			t.Errorf("millrace %s: %v", line, err)
		} else if slices.Contains(checkedByBroker, commandOf(line)) && !slices.Contains(args, "…") {
			toRun = append(toRun, args)
		}
	}
	if len(lines) < 100 || len(toRun) < 5 {
		t.Fatalf("only %d command lines, and %d to run", len(lines), len(toRun))
	}

	binary := currentBinary(t)
	t.Parallel()
	b := startReleased(t, binary, t.TempDir(), "--sync", "os")
	for i, args := range toRun {
		vhost := fmt.Sprint("example-", i) // guides use the same name for different queues
		b.run("vhost add " + vhost)
		mustRun(t, binary, append(args, "--vhost", vhost, "--data", b.Dir)...)
	}
}

// TestReleasedTestKitStillWorks uses all that the last release's guide to testing shows of the Go packages.
func TestReleasedTestKitStillWorks(t *testing.T) {
	brokertest.SkipIfShort(t)
	t.Parallel()
	data, definitions := t.TempDir(), filepath.Join(t.TempDir(), "definitions.json")
	check(t, os.WriteFile(definitions, []byte(`{"queues":[{"vhost":"/","name":"orders","durable":true}]}`), 0o600))
	first := millracetest.Start(t, func(c *server.Config) { c.Data, c.Definitions = data, definitions })
	if first.Data != data || !strings.HasPrefix(first.HTTPURL, "http://") || !strings.HasPrefix(first.MQTTURL, "mqtt://") {
		t.Errorf("Data %q, HTTPURL %q, MQTTURL %q", first.Data, first.HTTPURL, first.MQTTURL)
	}
	check(t, first.Close())

	second, err := millracetest.Open(func(c *server.Config) { c.Data = data })
	check(t, err)
	defer second.Close()
	conn, err := amqp.Dial(second.URL)
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	_, err = ch.QueueDeclarePassive("orders", true, false, false, false, nil)
	check(t, err)
}
