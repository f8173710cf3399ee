package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/cmd/millrace/internal/image"
	"github.com/millrace-mq/millrace/cmd/millrace/settings"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools/command"
)

// configVariable names the configuration file if no flag does.
const configVariable = "MILLRACE_CONFIG"

// configFlags are the flags of serve that are not settings, so files cannot set them.
type configFlags struct {
	file          string
	print, asJSON bool
}

func (f *configFlags) declare(c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.file, "config", "",
		"configuration `file` in rabbitmq.conf format, or a folder of *.conf files; also set by "+configVariable)
	flags.Bool(temporaryFlag, false, "run a small broker for tests, on free ports; its data is removed at exit")
	flags.BoolVar(&f.print, "print-config", false, "print the effective settings and their sources, then exit")
	flags.BoolVar(&f.asJSON, "json", false, "print JSON, one object per line: the settings with --print-config, the addresses with --temporary")
}

// configuration is the effective configuration of serve.
type configuration struct {
	server.Config
	files      []string
	serveFlags *serveFlags
	flags      *pflag.FlagSet            // with the effective values
	places     map[string]settings.Place // where each was given
	notes      []string                  // warnings about settings that are ignored, or surely not meant
}

// configure reads the files, the environment and the command line; each overrides the ones before it. All errors are reported together.
func configure(commandLine *pflag.FlagSet, path string) (configuration, error) {
	known := new(serveFlags).newSet()
	path = cmp.Or(path, os.Getenv(configVariable))
	files, notes, err := configFiles(path)
	if err != nil {
		return configuration{serveFlags: new(serveFlags)}, fmt.Errorf("configuration: %w", err)
	}
	machine := thisMachine
	machine.Clustered = commandLine.Changed("cluster-peers") || os.Getenv(settings.Variable("cluster-peers")) != ""
	given, fileNotes, fileErr := settings.FromFiles(files, known, machine)
	secrets, secretErr := settings.FromSecretFiles(thisMachine)
	variables := settings.FromEnvironment(known, os.LookupEnv)
	if slices.ContainsFunc(given, func(s settings.Setting) bool { return s.Flag == "listen" }) {
		// The variables may belong to a RabbitMQ on the same machine.
		variables = slices.DeleteFunc(variables, func(s settings.Setting) bool { return strings.HasPrefix(s.From.Variable, "RABBITMQ_NODE_") })
	}
	given = slices.Concat(given, secrets, variables, settings.FromCommandLine(commandLine))
	environ := os.Environ()
	if image.Active() {
		erlang, erlangNotes, erlangErr := settings.FromErlangArguments(known, machine)
		fileErr = errors.Join(fileErr, erlangErr)
		var imageNotes []string
		given, imageNotes = image.Root.Settings(append(erlang, given...), path != "")
		notes, environ = slices.Concat(notes, erlangNotes, imageNotes), image.Environ()
	}
	given, temporaryErr := withTemporary(given)
	given, portNotes, portErr := withPluginPorts(given, files, path != "")
	given, tlsNotes := withoutUnusedTLS(given)
	c, faults, wrong := newConfiguration(given)
	variableNotes, variableErr := settings.CheckVariables(known, environ)
	doubts, unitErr := c.doubts()
	c.files, c.notes = files, slices.Concat(notes, fileNotes, portNotes, tlsNotes, variableNotes, doubts)
	return c, errors.Join(fileErr, portErr, checkErlangFiles(files), variableErr, secretErr, settings.CheckSecrets(c.flags, given, os.LookupEnv), temporaryErr, wrong, unitErr, blame(given, faults))
}

// withoutUnusedTLS drops RabbitMQ's TLS options if no port uses TLS. RabbitMQ accepts that; with Millrace's own names it is an error.
func withoutUnusedTLS(given []settings.Setting) (kept []settings.Setting, notes []string) {
	if c, _, _ := newConfiguration(given); c.UsesTLS() {
		return given, nil
	}
	return slices.DeleteFunc(given, func(s settings.Setting) bool {
		key := strings.ToLower(s.From.Key)
		unused := strings.HasPrefix(s.Flag, "tls-") && strings.Contains(key, "ssl") && strings.Contains(key, ".") && s.Flag != "tls-listen"
		if unused && notes == nil {
			notes = []string{fmt.Sprintf("%v: %s and the other TLS options are ignored: no listener uses TLS", s.From, s.From.Key)}
		}
		return unused
	}), notes
}

// newSet declares the settings in a new set of flags.
func (f *serveFlags) newSet() *pflag.FlagSet {
	flags := pflag.NewFlagSet("settings", pflag.ContinueOnError)
	flags.SortFlags = false
	f.declare(flags)
	command.UseUnits(flags)
	return flags
}

// newConfiguration applies settings. wrong reports the values that a flag cannot parse, and faults are the errors of validation.
func newConfiguration(given []settings.Setting) (c configuration, faults []error, wrong error) {
	c.serveFlags = new(serveFlags)
	c.flags, c.places = c.serveFlags.newSet(), settings.Places(given)
	c.serveFlags.cfg.Temporary = isTemporary(given)
	wrong = settings.Fill(c.flags, given)
	var err error
	c.Config, err = c.serveFlags.config()
	return c, single(err), wrong
}

// single splits joined errors.
func single(err error) (all []error) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, one := range joined.Unwrap() {
			all = append(all, single(one)...)
		}
		return all
	}
	if err == nil {
		return nil
	}
	return []error{err}
}

// blame adds to each error the place of the setting whose removal makes it disappear. Flags on the command line need no place.
func blame(given []settings.Setting, faults []error) error {
	places := settings.Places(given)
	placed := make([]error, len(faults))
	for _, s := range given {
		place := places[s.Flag]
		if len(faults) == 0 || place.Flag != "" {
			continue
		}
		_, rest, _ := newConfiguration(slices.DeleteFunc(slices.Clone(given), func(other settings.Setting) bool { return other.Flag == s.Flag }))
		for i, fault := range faults {
			if !repeats(rest, fault) && placed[i] == nil {
				placed[i] = fmt.Errorf("%v: %s: %w", place, cmp.Or(place.Key, s.Flag), fault)
			}
		}
	}
	for i, fault := range faults {
		placed[i] = cmp.Or(placed[i], fault)
	}
	return errors.Join(placed...)
}

// repeats reports whether a second validation has found a fault again. Each validation makes new error values, and two faults of one kind
// may differ only in the setting that they quote, so whole messages are compared. Their wording does not matter.
func repeats(faults []error, fault error) bool {
	return slices.ContainsFunc(faults, func(other error) bool { return other.Error() == fault.Error() })
}

// printConfig is 'millrace serve --print-config'.
func (f *configFlags) printConfig(c *cobra.Command, config configuration) error {
	if f.asJSON {
		return settings.PrintJSON(c.OutOrStdout(), config.flags, config.places)
	}
	return settings.Print(c.OutOrStdout(), config.flags, config.places)
}
