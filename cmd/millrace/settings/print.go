package settings

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// Places returns where each flag's value was given, by the flag's name: the last place counts.
func Places(given []Setting) map[string]Place {
	places := make(map[string]Place)
	for _, s := range given {
		if s.Value != "" || !isSecret(s.Flag) {
			places[s.Flag] = s.From
		}
	}
	return places
}

// Print writes the values of all flags as a configuration file. Those that have their default are in comments.
func Print(out io.Writer, flags *pflag.FlagSet, places map[string]Place) error {
	width := 0
	lines := make(map[string]string)
	flags.VisitAll(func(f *pflag.Flag) {
		lines[f.Name] = written(f, places[f.Name])
		width = max(width, min(len(lines[f.Name]), 60))
	})
	var b strings.Builder
	b.WriteString("# Commented lines show defaults.\n")
	flags.VisitAll(func(f *pflag.Flag) {
		if from := places[f.Name]; from != (Place{}) {
			fmt.Fprintf(&b, "%-*s  # %s\n", width, lines[f.Name], from.withKey())
		} else {
			b.WriteString(lines[f.Name] + "\n")
		}
	})
	_, err := io.WriteString(out, b.String())
	return err
}

// Sample writes a configuration file that has all settings with their defaults in comments, and what each is for.
func Sample(out io.Writer, flags *pflag.FlagSet) error {
	var b strings.Builder
	b.WriteString(sampleHead)
	flags.VisitAll(func(f *pflag.Flag) {
		_, usage := pflag.UnquoteUsage(f)
		b.WriteString("\n")
		for line := range strings.Lines(terminal.FoldTable(usage+"\n", sampleWidth, 0)) {
			b.WriteString("# " + line)
		}
		b.WriteString(written(f, Place{}) + "\n")
	})
	_, err := io.WriteString(out, b.String())
	return err
}

const sampleWidth = 100

const sampleHead = `# Millrace settings and their defaults. To change one, uncomment its line.
#
# The format is that of rabbitmq.conf, and RabbitMQ's keys work too. Write sizes as 512KiB, 64MiB or 1GiB, and durations
# as 500ms, 10m or 72h. 'millrace serve --config FILE --print-config' shows the effective settings.
`

// written returns the line of a flag. Defaults and secrets are commented out.
func written(f *pflag.Flag, from Place) string {
	if hidden(f) {
		return "#" + f.Name + " ="
	}
	setting, ok := format(f.Name, text(f))
	if !ok {
		return fmt.Sprintf("#%s = %q", f.Name, text(f))
	}
	if from == (Place{}) {
		return "#" + setting
	}
	return setting
}

// withKey names the place, and the key if it differs from the flag's name.
func (p Place) withKey() string {
	if p.Key != "" {
		return p.String() + ", " + p.Key
	}
	return p.String()
}

// withPassword matches a URL that contains a password.
var withPassword = regexp.MustCompile(`://[^/\s,]*:[^/\s,]*@`)

// hidden reports whether a flag holds a secret, or a URL with a password.
func hidden(f *pflag.Flag) bool {
	value := text(f)
	return value != "" && isSecret(f.Name) || withPassword.MatchString(value)
}

// shown is a setting in JSON.
type shown struct {
	Kind     string  `json:"kind"`
	Name     string  `json:"name"`
	Value    *string `json:"value"` // null if it may not be shown
	Source   string  `json:"source"`
	File     string  `json:"file,omitempty"`
	Line     int     `json:"line,omitempty"`
	Key      string  `json:"key,omitempty"`
	Variable string  `json:"variable,omitempty"`
}

// PrintJSON writes an object for each flag, one in a line.
func PrintJSON(out io.Writer, flags *pflag.FlagSet, places map[string]Place) error {
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	var err error
	flags.VisitAll(func(f *pflag.Flag) {
		from := places[f.Name]
		s := shown{Kind: "setting", Name: f.Name, Source: from.source(), File: from.File, Line: from.Line, Key: from.Key, Variable: from.Variable}
		if value := text(f); !hidden(f) {
			s.Value = &value
		}
		if err == nil {
			err = encoder.Encode(s)
		}
	})
	return err
}

// source is the kind of place.
func (p Place) source() string {
	switch {
	case p.File != "":
		return "file"
	case p.Variable != "":
		return "environment"
	case p.Flag != "":
		return "flag"
	}
	return "default"
}
