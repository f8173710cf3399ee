package main

import (
	"io"
	"log/slog"
	"strings"
)

// newLogger returns the broker's logger. The level may change at any time; nil is info.
func newLogger(out io.Writer, format string, level slog.Leveler) *slog.Logger {
	options := &slog.HandlerOptions{Level: level}
	if format == "json" {
		return slog.New(slog.NewJSONHandler(out, options))
	}
	return slog.New(slog.NewTextHandler(out, options))
}

// linesLost formats the log line that reports dropped lines.
func linesLost(format string) func(lines int) string {
	return func(lines int) string {
		var line strings.Builder
		newLogger(&line, format, nil).Warn("log lines dropped: they could not be written", "lines", lines)
		return line.String()
	}
}
