package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// UseUnits makes flags read and show the spellings of package units: all durations, and the integers whose usage names `bytes`. Numbers
// also remember how they were typed: see [Typed]. [Run] calls it for the flags of every command.
func UseUnits(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch name, _ := pflag.UnquoteUsage(f); {
		case f.Value.Type() == "duration":
			f.Value, f.DefValue = durationValue{f.Value}, respell(f.DefValue)
			if f.DefValue == "0s" {
				f.DefValue = "0" // or pflag shows it as a default
			}
		case f.Value.Type() == "int" && name == "bytes":
			f.Value = bytesValue{f.Value}
		}
		if isDuration(f) || isInteger(f) || IsSize(f) {
			f.Value = &typedValue{Value: f.Value}
		}
	})
}

func isDuration(f *pflag.Flag) bool {
	return f.Value.Type() == "duration" || f.Value.Type() == "period"
}

// IsSize reports whether a flag takes a size, perhaps among other forms.
func IsSize(f *pflag.Flag) bool { return f.Value.Type() == "size" || f.Value.Type() == "limit" }

func isInteger(f *pflag.Flag) bool {
	return slices.Contains([]string{"int", "int32", "int64", "uint", "uint16", "uint32", "uint64"}, f.Value.Type())
}

type typedValue struct {
	pflag.Value
	text string
}

func (v *typedValue) Set(text string) error {
	v.text = text
	return v.Value.Set(text)
}

// Typed returns the value of a flag as it was given, if that is known, and otherwise as the flag prints it.
func Typed(f *pflag.Flag) string {
	if v, ok := f.Value.(*typedValue); ok && v.text != "" {
		return v.text
	}
	return f.Value.String()
}

// Misreading says how an integer flag has read its value, if the spelling suggests that something else was meant. Otherwise it returns "".
func Misreading(f *pflag.Flag) string {
	text := strings.TrimSpace(Typed(f))
	n, err := strconv.ParseUint(text, 10, 64)
	if isInteger(f) && err == nil && strings.HasPrefix(text, "0") && strconv.FormatUint(n, 10) != f.Value.String() {
		return fmt.Sprintf("is read as %s, because a leading 0 makes a number octal", f.Value)
	}
	return ""
}

// checksItsFlags annotates commands that report misread flags themselves.
const checksItsFlags = "checks-its-flags"

// ChecksItsFlags marks a command that calls [Misreading] itself, so that [Run] does not.
func ChecksItsFlags(c *cobra.Command) { c.Annotations = map[string]string{checksItsFlags: "yes"} }

// warnOfMisreadings makes a command begin with a warning for each flag that may have been misread.
func warnOfMisreadings(c *cobra.Command) {
	run := c.RunE
	if run == nil || c.Annotations[checksItsFlags] != "" {
		return
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		c.Flags().Visit(func(f *pflag.Flag) {
			if how := Misreading(f); how != "" {
				fmt.Fprintf(c.ErrOrStderr(), "%s: --%s %s %s\n", c.CommandPath(), f.Name, terminal.Safe(Typed(f)), how)
			}
		})
		return run(c, args)
	}
}

type durationValue struct{ pflag.Value }

func (v durationValue) Set(text string) error {
	d, err := units.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

func (v durationValue) String() string { return respell(v.Value.String()) }

// respell rewrites a duration that Go has written.
func respell(text string) string {
	d, _ := units.ParseDuration(text)
	return units.Duration(d)
}

type bytesValue struct{ pflag.Value }

func (v bytesValue) Set(text string) error {
	if v.Value.Set(text) == nil {
		return nil
	}
	n, err := units.ParseSize(text)
	if err != nil {
		return err
	}
	return v.Value.Set(strconv.FormatInt(n, 10))
}
