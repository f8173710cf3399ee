package command

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

// Paths of the service that the Debian package and the tarball install.
const (
	serviceConfig = "/etc/millrace/millrace.conf"
	serviceData   = "/var/lib/millrace"
)

// RunningDataFolder is where commands look for a running broker without --data. It is DataFolder, unless that is the default and does
// not exist: then it is the folder of the system service, if one is installed. Commands that write to a folder must not use it.
func RunningDataFolder() string {
	folder := DataFolder()
	if _, err := os.Stat(folder); os.Getenv("MILLRACE_DATA") != "" || !errors.Is(err, fs.ErrNotExist) {
		return folder
	}
	if service, ok := dataOfService(serviceConfig, serviceData); ok {
		return service
	}
	return folder
}

var dataSetting = regexp.MustCompile(`(?im)^[ \t]*data[ \t]*=[ \t]*(?:'(/[^'\n]*)'|"(/[^"\n]*)"|(/[^#\r\n]*[^#\s]))`)

// dataOfService returns the data folder that a configuration file and its conf.d set, or else standard. Only root and the service can
// read the file; other users get standard, and then an error that tells them to use sudo.
func dataOfService(config, standard string) (folder string, installed bool) {
	folder = standard
	more, _ := filepath.Glob(filepath.Join(filepath.Dir(config), "conf.d", "*.conf")) // the pattern is valid
	for _, name := range append([]string{config}, more...) {
		text, _ := os.ReadFile(name)
		for _, found := range dataSetting.FindAllStringSubmatch(string(text), -1) {
			folder = found[1] + found[2] + found[3]
		}
	}
	_, err := os.Stat(folder)
	return folder, !errors.Is(err, fs.ErrNotExist)
}
