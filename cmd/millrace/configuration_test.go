package main_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/spf13/pflag"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

const sampleConfiguration = "../../docs/millrace.conf"

// writeConfig makes a configuration file.
func writeConfig(t *testing.T, text string) (name string) {
	t.Helper()
	name = filepath.Join(t.TempDir(), "millrace.conf")
	check(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

// shownSetting is a line of --print-config --json.
type shownSetting struct {
	Name, Value, Source, Variable string
	Line                          int
}

func shownSettings(t *testing.T, args ...string) map[string]shownSetting {
	t.Helper()
	got := brokertest.Run(t, append([]string{"serve", "--print-config", "--json"}, args...)...)
	if got.Code != 0 {
		t.Fatalf("exit code %d: %s", got.Code, got.Stderr)
	}
	all := map[string]shownSetting{}
	for decoder := json.NewDecoder(strings.NewReader(got.Stdout)); decoder.More(); {
		var one shownSetting
		check(t, decoder.Decode(&one))
		all[one.Name] = one
	}
	return all
}

// So a file can set each flag: what is shown of its default is read as the same value.
func TestDefaultsCanBeWrittenIntoAFile(t *testing.T) {
	sample, err := os.ReadFile(sampleConfiguration)
	check(t, err)
	written := regexp.MustCompile(`(?m)^#([a-z-]+ = )`).ReplaceAll(sample, []byte("$1"))
	standard, read := shownSettings(t), shownSettings(t, "--config", writeConfig(t, string(written)))
	fromFile := 0
	for name, want := range standard {
		got := read[name]
		if got.Value != want.Value {
			t.Errorf("%s is %q, want %q", name, got.Value, want.Value)
		}
		if got.Source == "file" {
			fromFile++
		}
	}
	if fromFile < 20 {
		t.Errorf("%d settings come from the file: this test looks for the wrong thing", fromFile)
	}
}

// Settings are read back from the flags, so each flag must report its value. One made by pflag's Func does not.
func TestFlagsTellWhatTheyWereSetTo(t *testing.T) {
	main.NewSettings().VisitAll(func(f *pflag.Flag) {
		for _, value := range []string{"1", "1s", "true", "a=b"} { // whichever the flag takes
			if f.Value.Set(value) == nil {
				if f.Value.String() == "" {
					t.Errorf("--%s was set to %q and tells nothing", f.Name, value)
				}
				return
			}
		}
		t.Errorf("--%s takes none of the values that this test has", f.Name)
	})
}

func TestBrokerRunsWithTheFileOfRabbitMQ(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Setenv("MILLRACE_CONFIG", writeConfig(t, "\ufeff## as people have it\r\n"+
		"listeners.tcp.default = 5672\r\nDefault_User = ann\r\ndefault_pass = 'se#cret'\r\ndefault_vhost\t= shop\r\n"+
		"channel_max_per_node = 1\r\nmax_message_size = 100\r\ncluster_partition_handling = ignore\r\nmqtt.num_acceptors.tcp = 10"))
	t.Setenv("MILLRACE_MAX_CHANNELS", "2")
	b := brokertest.Start(t, t.TempDir()).As("ann", "se#cret", "shop")
	c := b.Connect(t)
	c.Queue("q", brokertest.QueueSpec{})
	if _, err := c.Conn.Channel(); err != nil {
		t.Errorf("second channel: %v", err)
	}
	if _, err := c.Conn.Channel(); err == nil {
		t.Error("the environment allows two channels, and there is a third")
	}
}

// A value that only the broker can refuse is placed too.
func TestWrongSettingsAreNamedWithTheirPlace(t *testing.T) {
	t.Setenv("MILLRACE_SYNC", "maybe")
	file := writeConfig(t, "max-queues = many\n\nheartbeat = 1500ms\nmax-exchanges = -1\n")
	got := brokertest.Run(t, "serve", "--config", file, "--data", t.TempDir(), "--listen", "nowhere")
	got.WantRefusal(t, 2, file+`:1: max-queues: "many" is not a whole number`, file+":3: heartbeat: heartbeat 1.5s must be",
		file+":4: max-exchanges: limit of exchanges -1 is negative", `MILLRACE_SYNC: sync: --sync is "maybe", not disk or os`, `; listen address "nowhere"`)
	brokertest.Run(t, "serve", "--config", "/nowhere.conf").WantRefusal(t, 2, "/nowhere.conf")
	brokertest.Run(t, "serve", "--json").WantRefusal(t, 2, "--print-config")
}

func TestHangupTakesOverWhatCanChange(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	file := writeConfig(t, "max-queues = 1\n")
	b := brokertest.Start(t, t.TempDir(), "--config", file)
	declare := func(name string) error {
		c := b.Connect(t)
		_, err := c.QueueDeclare(name, false, false, false, false, nil)
		return err
	}
	change := func(text string) {
		t.Helper()
		check(t, os.WriteFile(file, []byte(text), 0o600))
	}
	check(t, declare("a"))
	if declare("b") == nil {
		t.Error("there are more queues than the file allows")
	}
	change("max-queues = 2\nretain-time = 5s\nsegment-size = 2MiB\nlog-level = debug\nlisten = :1\n")
	b.Hangup(t, "settings changed that need a restart")
	if err := declare("b"); err != nil {
		t.Errorf("after the limit was raised: %v", err)
	}
	brokertest.Eventually(t, "a line at level DEBUG", func() bool { return strings.Contains(b.Stderr.String(), "level=DEBUG") })
	log := b.Stderr.String()
	for _, want := range []string{`settings="max-queues, log-level"`, `settings=retain-time`} { // flags still count more than the file
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %s:\n%s", want, log)
		}
	}
	change("max-queues = 3\nheartbeat = soon\n")
	b.Hangup(t, "configuration not reloaded")
	if declare("c") == nil {
		t.Error("a part of a wrong file counts")
	}
}

func TestManyGroupsHaveSmallerLogFilesByDefault(t *testing.T) {
	for args, want := range map[string]int64{
		"--cluster-groups 1": 64 << 20, "--cluster-groups 4": 64 << 20, "--cluster-groups 5": 32 << 20, "--cluster-groups 8": 32 << 20,
		"--cluster-groups 9": 16 << 20, "--cluster-groups 64": 16 << 20, "--cluster-groups 64 --segment-size 64MiB": 64 << 20,
	} {
		if got, err := main.SegmentSizeFor(strings.Fields(args)...); err != nil || got != want {
			t.Errorf("%s: %d bytes and %v, want %d", args, got, err, want)
		}
	}
}

func TestLogCanBeJSON(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--log-format", "json", "--config", writeConfig(t, "hipe_compile = false\n"))
	b.Connect(t).Queue("q", brokertest.QueueSpec{})
	if code := b.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	told := map[string]bool{}
	for line := range strings.Lines(b.Stderr.String()) {
		var entry struct{ Time, Level, Msg string }
		if err := json.Unmarshal([]byte(line), &entry); err != nil || entry.Time == "" || entry.Level == "" {
			t.Errorf("%v: %s", err, line)
		}
		first, _, _ := strings.Cut(entry.Msg, ":")
		told[first] = true
	}
	if !told["Server startup complete"] || !told["configuration"] || !told["stopped"] {
		t.Errorf("told of %v", told)
	}
}

func TestBrokerCanHaveNoPortWithoutTLS(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	ca := brokertest.NewAuthority(t)
	b := brokertest.Start(t, t.TempDir(), ca.ServerFlags(t, "--listen", "none")...)
	if strings.Count(b.StartLine, "127.0.0.1:") != 1 {
		t.Errorf("more than one port: %s", b.StartLine)
	}
	b.OverTLS().ConnectWith(t, amqp.Config{TLSClientConfig: ca.ClientConfig(t, nil)}).Queue("q", brokertest.QueueSpec{})
}

func TestWebSocketPortsAreAnnouncedAndTheirCertificatesReloaded(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	flags := brokertest.NewAuthority(t).ServerFlags(t, "--tls-listen", "none", "--amqp-ws", "none", "--amqp-wss", "127.0.0.1:0")
	b := brokertest.Start(t, t.TempDir(), flags...)
	if !strings.Contains(b.StartLine, ", on wss://127.0.0.1:") || strings.Count(b.StartLine, "127.0.0.1:") != 2 {
		t.Errorf("start line: %s", b.StartLine)
	}
	b.Hangup(t, "TLS certificates reloaded")
}

func TestProxyProtocolIsReadFromRabbitMQConf(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--config", writeConfig(t, "proxy_protocol = true\n"))
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(b.StartLine)
	if conn, err := amqp.Dial("amqp://guest:guest@" + address); err == nil {
		conn.Close()
		t.Error("a client without a PROXY header was admitted")
	}
}
