package image

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/plugins"
)

const (
	marker       = "MILLRACE_IMAGE" // set by the Dockerfile
	dataVariable = "MILLRACE_DATA"
	ownData      = "/var/lib/millrace"
	rabbitMQData = "/var/lib/rabbitmq"
)

// RabbitMQConfig is the folder of RabbitMQ's configuration.
const RabbitMQConfig = "/etc/rabbitmq"

// Active reports whether the process runs in the image.
func Active() bool {
	on, _ := strconv.ParseBool(os.Getenv(marker))
	return on
}

// Files is the root folder of a container's file system.
type Files string

// Root is the file system of this process.
const Root Files = "/"

func (f Files) has(pattern string) bool {
	found, _ := filepath.Glob(filepath.Join(string(f), pattern)) // all patterns are valid
	return len(found) > 0
}

// read returns a file, or nothing if it cannot be read.
func (f Files) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(string(f), name))
	return string(text)
}

// SelectDataFolder points MILLRACE_DATA into a volume that is mounted where RabbitMQ keeps its data. A folder that the user has
// chosen stays, and so does one that already has a log.
func (f Files) SelectDataFolder() {
	if os.Getenv(dataVariable) != ownData || f.has(ownData+"/log") {
		return
	}
	mounts := f.read("/proc/self/mounts")
	for _, volume := range []string{rabbitMQData + "/mnesia", rabbitMQData} {
		if strings.Contains(mounts, " "+volume+" ") {
			_ = os.Setenv(dataVariable, volume+"/millrace") // fails only for an invalid name
			return
		}
	}
}

// ConfigFiles fills in RabbitMQ's defaults for the main configuration file and the pattern of additional ones, if such files exist.
func (f Files) ConfigFiles(main, more string) (string, string) {
	if standard := RabbitMQConfig + "/rabbitmq.conf"; main == "" && f.has(standard) {
		main = standard
	}
	if standard := RabbitMQConfig + "/conf.d/*.conf"; more == "" && f.has(standard) {
		more = standard
	}
	return main, more
}

// plugins returns the names in the file enabled_plugins.
func (f Files) plugins() []string {
	return plugins.Parse(f.read(plugins.File()))
}

// ignoredFiles returns warnings about mounted files that RabbitMQ would use.
func (f Files) ignoredFiles() (notes []string) {
	for _, name := range f.plugins() {
		if !slices.Contains(plugins.BuiltIn, name) {
			notes = append(notes, plugins.File()+": "+name+" is not supported and is ignored")
		}
	}
	if f.has(rabbitMQData + "/mnesia/*@*") {
		notes = append(notes, "RabbitMQ's own data in "+rabbitMQData+" is not read; transfer its messages with 'millrace move'")
	}
	return notes
}

// Advise adds the remedy to a permission error in the image. RabbitMQ's image starts as root and takes its volume over; this one cannot.
func Advise(err error) error {
	if !Active() || !errors.Is(err, os.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w; give the mounted files to user %d with chown, or run the container as their owner with --user", err, os.Geteuid())
}
