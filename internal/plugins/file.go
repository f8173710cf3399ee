package plugins

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"
)

var erlangComment, pluginName = regexp.MustCompile(`%.*`), regexp.MustCompile(`\w+`)

// File returns the path of the image's enabled_plugins.
func File() string {
	return cmp.Or(os.Getenv("RABBITMQ_ENABLED_PLUGINS_FILE"), "/etc/rabbitmq/enabled_plugins")
}

// Parse returns the names in the text of an enabled_plugins file.
func Parse(text string) []string {
	return pluginName.FindAllString(erlangComment.ReplaceAllString(text, ""), -1)
}

// Enable adds names to [File], and reports whether any was new. It writes in place, because the file may be a mount point. A new file
// begins with the plugins that the image runs without one.
func Enable(names []string) (changed bool, err error) {
	text, err := os.ReadFile(File())
	all := Parse(string(text))
	if os.IsNotExist(err) {
		all = []string{"rabbitmq_management", "rabbitmq_prometheus"}
	} else if err != nil {
		return false, err
	}
	for _, name := range names {
		if !slices.Contains(all, name) {
			all, changed = append(all, name), true
		}
	}
	if !changed {
		return false, nil
	}
	return true, os.WriteFile(File(), []byte("["+strings.Join(all, ",")+"].\n"), 0o644)
}
