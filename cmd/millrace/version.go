package main

import (
	"encoding/json"
	"regexp"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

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

// untagged is the version of a build with no tag in its history. The commit is appended if it is known.
const untagged = "0.1.0-dev"

// noTag matches Go's version of such a build: a time, a commit, and whether files were modified.
var noTag = regexp.MustCompile(`^v0\.0\.0-\d{14}-([0-9a-f]{12})(\+dirty)?$`)

// versionOf formats the version of the main module as Go has recorded it: v1.2.3 of 'go install …@v1.2.3' and of a
// checkout of that tag, one made of the commit for other checkouts, (devel) or nothing for tests. What it returns
// begins with a number, as it always has, and is a semantic version.
func versionOf(built string) string {
	if found := noTag.FindStringSubmatch(built); found != nil {
		return untagged + "+" + found[1] + strings.Replace(found[2], "+", ".", 1)
	}
	if number, ok := strings.CutPrefix(built, "v"); ok {
		return number
	}
	return untagged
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
