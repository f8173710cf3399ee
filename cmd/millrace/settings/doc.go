// Package settings collects the broker's settings and records where each came from. A configuration file overrides the
// defaults, the environment overrides the file, and the command line overrides both.
//
// Every setting is a flag. The flag's name is the key in the file and, in capitals, the environment variable, and the
// flag validates the value. So a new flag works in all three places at once.
//
// The file has the format of rabbitmq.conf: lines of `key = value`. The parser is our own, because no library for this
// format reports line numbers. The table in rabbitmq.go translates the RabbitMQ keys that apply to Millrace. Any other
// key is an error, unless rabbitmq_unsupported.go knows it to be harmless.
//
// The package reaches files and the environment only through [Machine]. cmd/millrace calls it at startup and on SIGHUP.
//
//	given, notes, err := settings.FromFiles([]string{"millrace.conf"}, flags, machine)
//	given = append(given, settings.FromEnvironment(flags, os.LookupEnv)...)
//	given = append(given, settings.FromCommandLine(parsed)...)
//	err = settings.Fill(flags, given)
package settings
