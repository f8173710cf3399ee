package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/cmd/millrace/internal/image"
	"github.com/millrace-mq/millrace/cmd/millrace/settings"
	"github.com/millrace-mq/millrace/internal/plugins"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// withPluginPorts closes the ports that RabbitMQ would not open with these files, the image's defaults included. Millrace's own settings
// can still open them. ownConfig says that --config or MILLRACE_CONFIG named the files.
func withPluginPorts(given []settings.Setting, files []string, ownConfig bool) (all []settings.Setting, notes []string, err error) {
	enabled, list, err := enabledPlugins(given, files, ownConfig)
	if err != nil {
		return given, nil, fmt.Errorf("configuration: %w", err)
	}
	closePort := func(flag string, from settings.Place) {
		all = append(all, settings.Setting{Flag: flag, Value: "none", From: from})
		given = slices.DeleteFunc(given, func(s settings.Setting) bool { return s.Flag == flag && s.From == image.Default })
	}
	serves := func(section string) bool { return list == settings.Place{} || plugins.Serves(enabled, section) }
	if image.Active() { // it opens MQTT only for the plugin
		all = append(all, settings.Setting{Flag: "mqtt", Value: "none", From: image.Default})
	}
	for _, p := range [][2]string{{"mqtt", "mqtt"}, {"http", "management"}, {"metrics", "prometheus"}} {
		if !serves(p[1]) && (p[0] != "metrics" || image.Active()) { // elsewhere that port has no default
			closePort(p[0], list)
		}
	}
	if i := slices.IndexFunc(given, asksForHTTPS); i >= 0 && serves("management") {
		from, host := given[i].From, "127.0.0.1"
		if image.Active() {
			host = "0.0.0.0"
		}
		closePort("http", from)
		all = append(all, settings.Setting{Flag: "https", Value: host + ":15671", From: from})
	}
	for _, s := range given {
		if section := keySection(s); slices.Contains(pluginPorts, s.Flag) && section != "" && s.Value != "none" && !serves(section) {
			notes = append(notes, fmt.Sprintf("%v: %s is ignored: %s does not list rabbitmq_%s", s.From, s.From.Key, list.File, section))
		} else {
			all = append(all, s)
		}
	}
	return all, notes, nil
}

// asksForHTTPS reports whether a key makes RabbitMQ serve the management API over TLS. That port then replaces the default HTTP port.
func asksForHTTPS(s settings.Setting) bool {
	return s.Flag == "https" && s.From.IsRabbitMQKey() || strings.EqualFold(s.From.Key, "management.ssl.certfile")
}

// enabledPlugins returns the plugins that RabbitMQ would run with a configuration, and the file that tells. The place is zero if no file
// restricts them.
func enabledPlugins(given []settings.Setting, files []string, ownConfig bool) (names []string, from settings.Place, err error) {
	files = slices.Clone(files)
	for _, s := range given { // included files count too
		if s.From.File != "" && !slices.Contains(files, s.From.File) {
			files = append(files, s.From.File)
		}
	}
	// Unless Millrace's own option names the files, RabbitMQ's variables do.
	conf := slices.IndexFunc(files, func(name string) bool { return !ownConfig || filepath.Base(name) == "rabbitmq.conf" })
	folders := rabbitMQFolders(files)
	if conf >= 0 {
		folders = append(folders, filepath.Dir(files[conf]))
	}
	if image.Active() {
		folders = append(folders, image.RabbitMQConfig)
	}
	for _, folder := range folders {
		if list := cmp.Or(os.Getenv("RABBITMQ_ENABLED_PLUGINS_FILE"), filepath.Join(folder, "enabled_plugins")); isFile(list) {
			text, err := readConfig(list)
			return plugins.Parse(string(textfile.Decode(text))), settings.Place{File: list, Line: 1}, err
		}
	}
	if conf < 0 || image.Active() {
		return nil, settings.Place{}, nil
	}
	for _, s := range given { // the keys show which plugins are in use
		names = append(names, "rabbitmq_"+keySection(s))
	}
	return names, settings.Place{File: files[conf], Line: 1}, nil
}

// pluginPorts are the settings for the ports of RabbitMQ's plugins.
var pluginPorts = strings.Fields("http https metrics mqtt mqtt-tls mqtt-ws mqtt-wss stomp stomp-tls stomp-ws stomp-wss stream stream-tls")

// keySection returns the plugin section of a setting's key, such as web_mqtt, or "" if it has none.
func keySection(s settings.Setting) string {
	key := strings.ToLower(s.From.Key)
	section, _, dotted := strings.Cut(key, ".")
	if !dotted || slices.Contains(pluginPorts, strings.ReplaceAll(key, ".", "-")) { // mqtt.tls is a spelling of our mqtt-tls
		return ""
	}
	return section
}
