package command

import (
	"strconv"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/units"
)

// UseUnits makes flags read and show the spellings of package units: all durations, and the integers whose usage names `bytes`. [Run]
// calls it for the flags of every command.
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
	})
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
