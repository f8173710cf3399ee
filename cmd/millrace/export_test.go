package main

import (
	"io"
	"os"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/cmd/millrace/settings"
)

// Main is main, for transcripts: the tests' binary is millrace when it is called so.
func Main() { main() }

// RootCommand is the tree of commands, for the list of what was released.
var RootCommand = rootCommand

// Subjects are the groups of the flags of serve.
var Subjects = subjects

// Release is the version number in the source.
const Release = release

// VersionOf words a version that Go recorded.
var VersionOf = versionOf

// WriteSample writes the sample of a configuration file.
func WriteSample(out io.Writer) error { return settings.Sample(out, NewSettings()) }

// NewSettings returns the flags of serve that are settings.
func NewSettings() *pflag.FlagSet { return new(serveFlags).newSet() }

// Configure reads a configuration as serve does when it has no flags.
func Configure(path string) (effective *pflag.FlagSet, notes []string, err error) {
	c, err := configure(pflag.NewFlagSet("serve", pflag.ContinueOnError), path)
	return c.flags, c.notes, err
}

// CheckServe returns the errors in the parsed flags of serve. It reads no configuration file.
func CheckServe(commandLine *pflag.FlagSet) error {
	_, err := configure(commandLine, os.DevNull)
	return err
}

// SegmentSizeFor returns the size of the log's files that follows from some flags of serve.
func SegmentSizeFor(args ...string) (int64, error) {
	var f serveFlags
	if err := f.newSet().Parse(args); err != nil {
		return 0, err
	}
	cfg, _ := f.config() // a cluster's other flags are missing
	return cfg.SegmentSize, nil
}

// HasPlausibleValues reports whether a setting has a row in the table of plausible values.
func HasPlausibleValues(setting string) bool {
	_, ok := plausibleValues[setting]
	return ok
}
