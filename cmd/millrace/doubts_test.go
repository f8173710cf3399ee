package main_test

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/tools/command"
)

func TestSettingThatIsSurelyNotMeantDrawsAWarning(t *testing.T) {
	for line, want := range map[string]string{
		"backup-keep = 6m":                       ":1: backup-keep is read as 6 minutes",
		"retain-bytes = 100B":                    "retain-bytes is read as 100 bytes",
		"memory-limit = 60B":                     "memory-limit is read as 60 bytes",
		"memory-limit = 0.006":                   "is read as 0.6% of the memory",
		"max-queues = 0100":                      "max-queues 0100 is read as 64",
		"max_message_size = 512":                 "max_message_size is read as 512 bytes",
		"max-exchanges = 5":                      "max-exchanges is read as 5",
		"max-message-size = 0":                   "is read as the default, 16MiB",
		"mqtt-prefetch = 0":                      "is read as the default",
		"sync-gather = 5m":                       "sync-gather is read as 5 minutes",
		"consumer_timeout = 1800":                "consumer_timeout is read as 1.8s",
		"heartbeat = 60000":                      "heartbeat is read as 1000 minutes",
		"disk_free_limit.absolute = 2":           "disk_free_limit.absolute is read as 2 bytes",
		"disk_free_limit.relative = 20":          "is read as 20 times the memory",
		"vm_memory_high_watermark.relative = 60": "60 is read as a fraction",

		"max-message-size = 4096": "", "retain-bytes = 1073741824": "", "memory-limit = 1": "",
		"backup-keep = 90d": "", "retain-time = 10m": "", "retain-time = 1H30M": "", "retain-time = 5MIN": "", "retain-bytes = 0": "",
		"memory-limit = 512M": "", "memory-limit = 0": "", "memory-limit = 0.4": "", "max-queues = 0": "", "max-queues = 07": "",
		"mqtt-session-expiry = -1s": "", "consumer_timeout = 1800000": "", "disk_free_limit.relative = 1.5": "",
		"memory-limit = 60\nvm_memory_high_watermark.absolute = 1GB": "replaces line 1",
	} {
		_, notes, err := main.Configure(writeConfig(t, line+"\n"))
		if err != nil || want == "" && len(notes) > 0 || want != "" && (len(notes) != 1 || !strings.Contains(notes[0], want)) {
			t.Errorf("%s: got %q and %v, want %q", line, notes, err, want)
		}
	}
}

func TestSmallSizeWithoutAUnitStopsTheStart(t *testing.T) {
	refuses := func(t *testing.T, args ...string) {
		t.Helper()
		var out bytes.Buffer
		streams := command.Streams{Out: &out, Err: &out}
		if code := command.Run(t.Context(), main.RootCommand(), streams, append([]string{"serve", "--print-config"}, args...)); code != 2 {
			t.Errorf("%q: exit code %d: %.300s", args, code, &out)
		}
	}
	main.NewSettings().VisitAll(func(f *pflag.Flag) {
		if !command.IsSize(f) {
			return
		}
		t.Run(f.Name, func(t *testing.T) {
			refuses(t, "--"+f.Name, "20")
			refuses(t, "--config", writeConfig(t, f.Name+" = 512\n"))
			t.Setenv("MILLRACE_"+strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")), "20")
			refuses(t)
		})
	})
	const want = ":1: retain_bytes 20 needs a unit, such as 20MiB or 20GiB; write 20B if you mean bytes"
	if _, _, err := main.Configure(writeConfig(t, "retain_bytes = 20\n")); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("error %v, want %s", err, want)
	}
}

func TestMisreadValueIsReportedOnceWhereverItIsGiven(t *testing.T) {
	t.Setenv("MILLRACE_MAX_QUEUES", "0100")
	missing := t.TempDir() + "/missing"
	for line, want := range map[string]string{
		"serve --print-config":                   "MILLRACE_MAX_QUEUES: max-queues 0100 is read as 64",
		"serve --print-config --max-queues 0200": "--max-queues 0200 is read as 128",
		"log cat --limit 010 --data " + missing:  "--limit 010 is read as 8",
	} {
		var out, errors bytes.Buffer
		command.Run(t.Context(), main.RootCommand(), command.Streams{Out: &out, Err: &errors}, strings.Fields(line))
		if strings.Count(errors.String(), want) != 1 {
			t.Errorf("%s: got %q, want %q once", line, &errors, want)
		}
	}
}

func TestEveryNumericSettingHasPlausibleValuesThatIncludeItsDefault(t *testing.T) {
	main.NewSettings().VisitAll(func(f *pflag.Flag) {
		if slices.Contains([]string{"bool", "string", "stringSlice", "stringArray"}, f.Value.Type()) {
			return
		}
		if !main.HasPlausibleValues(f.Name) {
			t.Errorf("--%s (%s) has no row in doubts.go", f.Name, f.Value.Type())
		}
		t.Setenv("MILLRACE_"+strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")), f.DefValue)
	})
	if _, notes, err := main.Configure(os.DevNull); len(notes) > 0 || err != nil {
		t.Errorf("the defaults draw %q and %v", notes, err)
	}
}
