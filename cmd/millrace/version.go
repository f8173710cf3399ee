package main

import (
	"encoding/json"
	"regexp"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// release is the version number of this source. tools/packaging/version reads it, and refuses a tag that disagrees.
const release = "0.3.0"

// version is shown on the command line, to clients, in the log and in backups. A
// packager may set it with -ldflags "-X main.version=1.2.3"; otherwise it comes from the build information.
var version string

func init() {
	if version != "" {
		return
	}
	built := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		built = info.Main.Version
	}
	version = versionOf(built)
}

// noTag matches Go's version of a build with no tag in its history: a time, a commit, and whether files were modified.
var noTag = regexp.MustCompile(`^v0\.0\.0-\d{14}-([0-9a-f]{12})(\+dirty)?$`)

// versionOf turns the version that Go has recorded for the main module into a semantic version. Only an unmodified build of a tag
// gets a bare number. Other builds name their commit, or end in +dev if Go does not know it.
func versionOf(built string) string {
	if found := noTag.FindStringSubmatch(built); found != nil {
		return release + "+" + found[1] + strings.Replace(found[2], "+", ".", 1)
	}
	if number, ok := strings.CutPrefix(built, "v"); ok {
		return number
	}
	return release + "+dev"
}

// versionCommand is 'millrace version', the same as --version.
func versionCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "version",
		Short: "print the version",
		RunE: func(c *cobra.Command, _ []string) error {
			if asJSON {
				return json.NewEncoder(c.OutOrStdout()).Encode(map[string]string{"version": version})
			}
			_, err := c.OutOrStdout().Write([]byte("millrace " + version + "\n"))
			return err
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}
