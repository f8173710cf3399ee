package settings

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/command"
)

// Setting is a value for a flag, and where it was given.
type Setting struct {
	Flag, Value string
	From        Place
}

// Place is where a setting was given: a line of a file, an environment variable or the command line. The zero
// Place stands for the default.
type Place struct {
	File     string
	Line     int
	Key      string // in the file, if it is a translated one
	Variable string
	Flag     string
}

// String names the place so that it can be found.
func (p Place) String() string {
	switch {
	case p.File != "":
		return fmt.Sprintf("%s:%d", p.File, p.Line)
	case p.Variable != "":
		return p.Variable
	case p.Flag != "":
		return "--" + p.Flag
	}
	return "default"
}

// IsRabbitMQKey reports whether the setting was given by one of RabbitMQ's keys, and not by a spelling of its own name.
func (p Place) IsRabbitMQKey() bool {
	return p.Key != "" && slices.ContainsFunc(translations, func(t translation) bool { return matches(t.key, strings.ToLower(p.Key)) })
}

// FromCommandLine returns the flags that were set on the command line.
func FromCommandLine(parsed *pflag.FlagSet) (given []Setting) {
	parsed.Visit(func(f *pflag.Flag) {
		value := command.Typed(f)
		if _, isList := f.Value.(pflag.SliceValue); isList {
			value = text(f)
		}
		given = append(given, Setting{f.Name, value, Place{Flag: f.Name}})
	})
	return given
}

// Fill sets the flags that exist; the last setting of a flag wins. It reports all invalid values, even overridden ones.
func Fill(flags *pflag.FlagSet, given []Setting) error {
	var faults []error
	for _, s := range given {
		f := flags.Lookup(s.Flag)
		if f == nil || s.Value == "" && isSecret(s.Flag) { // an empty password means that a script's variable was not set
			continue
		}
		if err := set(f, s.Value); err != nil {
			faults = append(faults, at(s.From, cmp.Or(s.From.Key, s.Flag), err))
		}
	}
	return errors.Join(faults...)
}

// set replaces a flag's value, even a list.
func set(f *pflag.Flag, value string) error {
	var err error
	if list, ok := f.Value.(pflag.SliceValue); ok {
		var all []string
		if all, err = fields(value); err == nil {
			err = list.Replace(all)
		}
	} else {
		if on, ok := boolean(value); ok && f.Value.Type() == "bool" {
			value = strconv.FormatBool(on)
		}
		err = f.Value.Set(value)
	}
	if err != nil {
		return refused(f, value, err)
	}
	f.Changed = true
	return nil
}

// refused says what a flag takes. The errors of pflag are those of package strconv.
func refused(f *pflag.Flag, value string, err error) error {
	takes := ""
	switch f.Value.Type() {
	case "bool":
		takes = "true or false"
	case "int", "int64", "int32":
		takes = "a whole number"
	case "uint", "uint64", "uint32", "uint16":
		takes = "a whole number, 0 or more"
	case "float64":
		takes = "a number"
	default:
		return err
	}
	return errNotAllowed(value, takes)
}

// fields splits a comma-separated list.
func fields(list string) ([]string, error) {
	r := csv.NewReader(strings.NewReader(list))
	r.TrimLeadingSpace = true
	all, err := r.Read()
	if errors.Is(err, io.EOF) {
		return []string{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%q is not a comma-separated list", list)
	}
	return all, nil
}

// text is the value of a flag as set takes it.
func text(f *pflag.Flag) string {
	list, ok := f.Value.(pflag.SliceValue)
	if !ok {
		return f.Value.String()
	}
	var b strings.Builder
	w := csv.NewWriter(&b)
	if all := list.GetSlice(); len(all) > 0 {
		_ = w.Write(all) // a strings.Builder takes all
	}
	w.Flush()
	return strings.TrimSuffix(b.String(), "\n")
}

// isSecret reports whether a flag's name marks its value as secret.
func isSecret(flag string) bool {
	last := flag[strings.LastIndexByte(flag, '-')+1:]
	return slices.Contains([]string{"pass", "password", "passphrase", "secret", "token"}, last)
}

// maxFaults limits the errors reported: a file that is not a configuration has one in each line.
const maxFaults = 10

// joinFaults joins the first errors and counts the rest.
func joinFaults(faults []error) error {
	if more := len(faults) - maxFaults; more > 0 {
		faults = append(faults[:maxFaults], fmt.Errorf("and %d more", more))
	}
	return errors.Join(faults...)
}

// at puts the place and the key, if there is one, before an error.
func at(p Place, key string, err error) error {
	if key == "" {
		return fmt.Errorf("%v: %w", p, err)
	}
	return fmt.Errorf("%v: %s: %w", p, key, err)
}

// errNotAllowed reports an invalid value.
func errNotAllowed(value, allowed string) error {
	return fmt.Errorf("%q is not %s", value, allowed)
}
