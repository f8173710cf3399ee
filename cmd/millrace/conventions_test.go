package main_test

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/tools/command"
)

// eachCommand visits c and all commands below it. name lacks the program's name.
func eachCommand(c *cobra.Command, visit func(name string, c *cobra.Command)) {
	visit(strings.TrimPrefix(c.CommandPath(), "millrace "), c)
	for _, child := range c.Commands() {
		eachCommand(child, visit)
	}
}

func TestCommandsAgreeOnFlags(t *testing.T) {
	exceptions := map[string][]string{
		"--json":    {"top", "definitions export", "mqtt get-retained"}, // a screen, JSON anyway, and a raw payload
		"-n":        {"log ls", "erase"},                                // totals of all files, and a count that confirms
		"--dry-run": {"context delete"},                                 // changes no broker
	}
	eachCommand(commandTree(t), func(name string, c *cobra.Command) {
		has := func(flag string) bool { return c.Flag(flag) != nil }
		short := func(letter string, flags ...string) bool {
			f := c.Flags().ShorthandLookup(letter)
			return f != nil && slices.Contains(flags, f.Name)
		}
		verb, _, _ := strings.Cut(c.Name(), "-")
		destroys := slices.Contains([]string{"delete", "purge", "cancel", "close", "discard"}, verb)
		for flag, rule := range map[string]struct{ applies, holds bool }{
			"-n":             {verb == "ls" || has("limit") || has("lines") || has("top") || has("count"), short("n", "limit", "lines", "top")},
			"-p":             {has("vhost"), short("p", "vhost")},
			"-y":             {has("yes"), short("y", "yes")},
			"--dry-run":      {has("yes") || destroys, has("dry-run")},
			"--json":         {verb == "ls" || command.IsReadOnly(c), has("json")},
			"--tls-ca":       {has("url") || has("to-url"), has("tls-ca")},
			"--tls-insecure": {has("url") || has("to-url"), has("tls-insecure")},
		} {
			if rule.applies && !rule.holds && !slices.Contains(exceptions[flag], name) {
				t.Errorf("%s needs %s", name, flag)
			}
		}
	})
}

func TestHelpFits100Columns(t *testing.T) {
	eachCommand(commandTree(t), func(name string, c *cobra.Command) {
		var help strings.Builder
		c.SetOut(&help)
		check(t, c.Help())
		for line := range strings.SplitSeq(help.String(), "\n") {
			if utf8.RuneCountInString(line) > 100 {
				t.Errorf("%s: %s", name, line)
			}
		}
	})
}

func TestDryRunsSendNoChanges(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		dry := strings.HasSuffix(r.URL.Path, "/dry-run") || r.URL.Query().Get("dry_run") == "true" || strings.Contains(string(body), `"dry_run":true`)
		plans := strings.HasPrefix(r.URL.Path, api.PlanPrefix) && !strings.HasPrefix(r.URL.Path, api.ApplyPrefix)
		if r.Method != http.MethodGet && !dry && !plans {
			t.Errorf("a dry run has sent %s %s %s", r.Method, r.URL, body)
		}
		front{w, byURLFlag}.ServeHTTP(out, r)
	}))
	defer server.Close()
	tree := commandTree(t)
	for _, line := range commandUses[changes] {
		args := strings.Fields(strings.Replace(line, ":", "", 1))
		if c, _, _ := tree.Find(args); c.Flag("dry-run") == nil {
			continue
		}
		got := runInProcess(t.Context(), append(args, "--dry-run", "--url", server.URL)...)
		if got.Code == command.ExitUsage || strings.Contains(got.Stderr, "Changed") {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestTLSFlagsApplyToTheManagementAPI(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	check(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	for flag, want := range map[string]int{"--json": 1, "--tls-insecure": 0, "--tls-ca=" + ca: 0, "--tls-ca=" + ca + ".missing": 2} {
		if got := runInProcess(t.Context(), "health", "--url", server.URL, flag); got.Code != want {
			t.Errorf("%s: %+v", flag, got)
		}
	}
}

func TestSuggestedCommandsSurviveAShell(t *testing.T) {
	c, _, err := commandTree(t).Find([]string{"queue", "delete"})
	check(t, err)
	check(t, c.ParseFlags([]string{"-p", "my shop", "--url", "https://ann:secret@[::1]:1", "--tls-insecure"}))
	for _, name := range []string{"plain", "", "it's $HOME; *", "größe", "a\n\x1b1'\\\xff"} {
		line := command.Suggest(c, "undo", "--queue", name)
		got, err := exec.Command("bash", "-c", "printf '%s|' "+line).Output()
		want := "millrace|undo|--queue|" + name + "|--vhost|my shop|--url|https://ann@[::1]:1|--tls-insecure|"
		if err != nil || string(got) != want || strings.ContainsAny(line, "\n\x1b") {
			t.Errorf("%q is read as %q: %v", line, got, err)
		}
	}
}

func TestStartNamesEveryPort(t *testing.T) {
	var flags []string
	for _, flag := range []string{"--metrics", "--stream", "--stomp", "--amqp-ws"} {
		flags = append(flags, flag, "127.0.0.1:0")
	}
	want := len(flags)/2 + 3 // AMQP, the API and MQTT
	if got := startTemporary(t, flags...).Listeners; len(got) != want {
		t.Errorf("the JSON has %v", got)
	}
	var out proc.Buffer
	cmd := exec.Command(brokertest.Binary(t), append([]string{"serve", "--temporary"}, flags...)...)
	cmd.Stdout = &out
	process, err := proc.Start(cmd)
	check(t, err)
	defer process.Stop(brokertest.Timeout)
	brokertest.Eventually(t, "all addresses", func() bool { return strings.Count(out.String(), "127.0.0.1:") == want })
}

func TestAdviceNamesTheQueueAndTheBroker(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `[{"vhost": "shop", "queue": "my q", "advice": "run 'millrace queue resume' or 'millrace limits set'"}]`)
	}))
	defer server.Close()
	want := "run 'millrace queue resume 'my q' --vhost shop --url " + server.URL + "' or 'millrace limits set'\n"
	if got := runInProcess(t.Context(), "attention", "--url", server.URL); !strings.HasSuffix(got.Stdout, want) {
		t.Errorf("got %+v, want %s", got, want)
	}
}
