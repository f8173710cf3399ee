package main_test

import (
	"cmp"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/tools/command"
)

const repositoryRoot = "../.."

func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repositoryRoot, name))
	check(t, err)
	return string(text)
}

// wantPage compares a file with its generated text, or writes it with -update.
func wantPage(t *testing.T, name, want string) {
	t.Helper()
	if *updateTranscripts {
		check(t, os.WriteFile(filepath.Join(repositoryRoot, name), []byte(want), 0o644))
	} else if readPage(t, name) != want {
		t.Errorf("%s is out of date; run 'make test PKG=./cmd/millrace RUN=Generated ARGS=-update'", name)
	}
}

// wantTables is wantPage for the tables of a page that follow a line <!-- generated: TITLE -->.
func wantTables(t *testing.T, name string, tables map[string]string) {
	t.Helper()
	page := readPage(t, name)
	if n := strings.Count(page, "<!-- generated:"); n != len(tables) {
		t.Errorf("%s has %d generated tables, want %d", name, n, len(tables))
	}
	for title, table := range tables {
		marker := "<!-- generated: " + title + " -->\n"
		if !strings.Contains(page, marker) {
			t.Errorf("%s lacks %s", name, marker)
		}
		page = regexp.MustCompile(regexp.QuoteMeta(marker)+`(\|.*\n)*`).ReplaceAllLiteralString(page, marker+table)
	}
	wantPage(t, name, page)
}

func tableHead(titles ...string) string {
	return tableRow(titles...) + strings.Repeat("| --- ", len(titles)) + "|\n"
}

func tableRow(cells ...string) (row string) {
	for _, cell := range cells {
		row += strings.TrimSpace("| "+strings.ReplaceAll(cell, "|", `\|`)) + " "
	}
	return row + "|\n"
}

var codeInHelp = regexp.MustCompile(`--[a-z][a-z0-9-]*|\*\.\w+|\b[A-Za-z]+_\w+`)

func markdown(help string) string { return codeInHelp.ReplaceAllString(help, "`$0`") }

// commandTree returns the root with the defaults that a run adds, such as --help and the checks of arguments.
func commandTree(t *testing.T) *cobra.Command {
	root := main.RootCommand()
	command.Run(t.Context(), root, command.Streams{Out: io.Discard, Err: io.Discard}, nil)
	return root
}

func TestGeneratedSampleConfiguration(t *testing.T) {
	var sample strings.Builder
	check(t, main.WriteSample(&sample))
	wantPage(t, "docs/millrace.conf", sample.String())
}

func TestGeneratedFlagTables(t *testing.T) {
	serve, _, err := commandTree(t).Find([]string{"serve"})
	check(t, err)
	var subjects []command.FlagGroup
	for _, s := range main.Subjects {
		subjects = append(subjects, command.FlagGroup{Title: s.Title, Flags: s.Flags})
	}
	groups, rest := command.SplitFlags(serve.Flags(), subjects)
	if rest.HasFlags() {
		t.Errorf("these flags have no group in serve_help.go:\n%s", rest.FlagUsages())
	}
	tables := make(map[string]string)
	for _, group := range groups {
		table := tableHead("flag", "default", "meaning")
		for _, f := range documented(group) {
			_, usage := pflag.UnquoteUsage(f)
			standard := strings.Trim(f.DefValue, "[]")
			if standard != "" {
				standard = "`" + standard + "`"
			}
			table += tableRow("`--"+f.Name+"`", standard, markdown(usage))
		}
		tables[group.Name()] = table
	}
	wantTables(t, "docs/reference/configuration.md", tables)
}

func documented(flags *pflag.FlagSet) (all []*pflag.Flag) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			all = append(all, f)
		}
	})
	return all
}

func TestGeneratedCommandTables(t *testing.T) {
	tables := make(map[string]string)
	for _, c := range commandTree(t).Commands() {
		group := cmp.Or(c.GroupID, "other")
		tables[group] = cmp.Or(tables[group], tableHead("command", "purpose", "flags")) + commandRows(c)
	}
	wantTables(t, "docs/reference/commands.md", tables)
}

// commandRows describes a command and its subcommands.
func commandRows(c *cobra.Command) (rows string) {
	if c.Hidden {
		return ""
	}
	var names []string
	for _, f := range documented(c.Flags()) {
		if c.Flag("url") == nil || !strings.HasPrefix(f.Name, "tls-") { // the page says that --url implies them
			names = append(names, "`--"+f.Name+"`")
		}
	}
	if c.Name() == "serve" {
		names = []string{"see [configuration](configuration.md)"}
	}
	if len(names) > 0 || !c.HasSubCommands() {
		use := strings.TrimPrefix(strings.TrimSuffix(c.UseLine(), " [flags]"), "millrace ")
		rows = tableRow("`"+use+"`", markdown(c.Short), strings.Join(names, " "))
	}
	for _, child := range c.Commands() {
		rows += commandRows(child)
	}
	return rows
}

// The table comes from the source, because a scrape omits the metrics that have no series at that moment.
func TestGeneratedMetricsTable(t *testing.T) {
	files, err := fs.Glob(os.DirFS(repositoryRoot), "server/internal/admin/metrics/*.go")
	check(t, err)
	var source string
	for _, name := range files {
		if !strings.HasSuffix(name, "_test.go") {
			source += readPage(t, name)
		}
	}
	rows := make(map[string]string)
	for _, m := range regexp.MustCompile(`"(millrace_\w+)",\s+"([^"]+)",\s+(counter|gauge|histogram)`).FindAllStringSubmatch(source, -1) {
		rows[m[1]] = tableRow("`"+m[1]+"`", m[3], m[2])
	}
	for _, m := range regexp.MustCompile(`"(millrace_\w+)"`).FindAllStringSubmatch(source, -1) {
		if isFamily := strings.HasSuffix(m[1], "_metrics"); rows[m[1]] == "" && !isFamily {
			t.Errorf("no help text and type found for %s", m[1])
		}
	}
	table := tableHead("metric", "type", "meaning")
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		table += rows[name]
	}
	wantTables(t, "docs/reference/metrics.md", map[string]string{"metrics": table})
}
