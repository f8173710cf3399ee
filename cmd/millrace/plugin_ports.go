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

// withPluginPorts closes the ports that RabbitMQ would not open with these files. Millrace's own settings can still open them.
func withPluginPorts(given []settings.Setting, files []string) (all []settings.Setting, notes []string, err error) {
	if image.Active() { // it has already added the ports of its plugins
		return slices.Insert(given, 0, settings.Setting{Flag: "mqtt", Value: "none", From: image.Default}), nil, nil
	}
	list := enabledPluginsFile(files)
	conf := slices.IndexFunc(files, func(name string) bool { return filepath.Base(name) == "rabbitmq.conf" })
	if list == "" && conf < 0 {
		return given, nil, nil
	}
	from := settings.Place{File: list, Line: 1}
	var enabled []string
	if list == "" { // the keys show which plugins are in use
		from.File = files[conf]
		for _, s := range given {
			enabled = append(enabled, "rabbitmq_"+keySection(s))
		}
	} else {
		text, err := readConfig(list)
		if err != nil {
			return given, nil, fmt.Errorf("configuration: %w", err)
		}
		enabled = plugins.Parse(string(textfile.Decode(text)))
	}
	if !plugins.Serves(enabled, "mqtt") {
		all = append(all, settings.Setting{Flag: "mqtt", Value: "none", From: from})
	}
	// RabbitMQ's default HTTP port gives way to a configured HTTPS port.
	if !plugins.Serves(enabled, "management") || settings.Places(given)["https"].Key != "" {
		all = append(all, settings.Setting{Flag: "http", Value: "none", From: from})
	}
	for _, s := range given {
		if section := keySection(s); slices.Contains(pluginPorts, s.Flag) && section != "" && s.Value != "none" && !plugins.Serves(enabled, section) {
			notes = append(notes, fmt.Sprintf("%v: %s is ignored: %s does not list rabbitmq_%s", s.From, s.From.Key, list, section))
		} else {
			all = append(all, s)
		}
	}
	return all, notes, nil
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

// enabledPluginsFile returns the enabled_plugins that belongs to a configuration, or "".
func enabledPluginsFile(files []string) string {
	for _, folder := range rabbitMQFolders(files) {
		if name := cmp.Or(os.Getenv("RABBITMQ_ENABLED_PLUGINS_FILE"), filepath.Join(folder, "enabled_plugins")); isFile(name) {
			return name
		}
	}
	return ""
}
