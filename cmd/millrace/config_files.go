package main

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/cmd/millrace/internal/image"
	"github.com/millrace-mq/millrace/cmd/millrace/settings"
	"github.com/millrace-mq/millrace/server"
)

// thisMachine gives the settings package the environment and the files.
var thisMachine = settings.Machine{Variable: os.LookupEnv, Memory: server.UsableMemory, Read: readConfig, Glob: globFiles}

// mainFiles are the names of the files that have a conf.d. Beside any other file, that folder may be another program's.
var mainFiles = []string{"rabbitmq.conf", "millrace.conf"}

// configFiles returns the files of the configuration in the order in which they apply. path is a file or a folder. If it is empty,
// RabbitMQ's variables may name them.
func configFiles(path string) (files, notes []string, err error) {
	more := ""
	if path == "" {
		path, more = os.Getenv("RABBITMQ_CONFIG_FILE"), os.Getenv("RABBITMQ_CONFIG_FILES")
		if path != "" && !isFile(path) && filepath.Ext(path) != ".conf" {
			path += ".conf"
		}
		if image.Active() {
			path, more = image.Root.ConfigFiles(path, more)
		}
	}
	folder := filepath.Dir(path)
	switch {
	case path == "":
	case isFolder(path):
		folder = path
		if files, err = globFiles(filepath.Join(escapeGlob(path), "*.conf")); err != nil {
			return nil, nil, err
		}
		files = slices.DeleteFunc(files, func(name string) bool { return filepath.Base(name) == "rabbitmq-env.conf" }) // a shell script
	default:
		files = []string{path}
	}
	if confD := filepath.Join(folder, "conf.d"); more == "" && path != "" && isFolder(confD) {
		if folder == path || slices.Contains(mainFiles, filepath.Base(path)) && !isFile(filepath.Join(folder, "mosquitto.conf")) {
			more = filepath.Join(escapeGlob(confD), "*.conf")
		} else {
			notes = append(notes, confD+" is not read; to read it, add 'include conf.d/*.conf' to "+path)
		}
	}
	if isFolder(more) {
		more = filepath.Join(escapeGlob(more), "*")
	}
	additional, err := globFiles(more)
	if _, missing := os.Stat(path); os.IsNotExist(missing) && len(additional) > 0 { // RabbitMQ's Docker image has only a conf.d
		files = nil
	}
	if files = append(files, additional...); len(files) == 0 && cmp.Or(path, more) != "" && err == nil {
		err = errors.New("no configuration files found in " + cmp.Or(path, more))
	}
	return files, notes, err
}

// rabbitMQFolders returns the folders in which RabbitMQ would look for the other files of a configuration.
func rabbitMQFolders(files []string) (folders []string) {
	for _, name := range files {
		if filepath.Base(name) == "rabbitmq.conf" {
			folders = append(folders, filepath.Dir(name))
		} else if filepath.Base(filepath.Dir(name)) == "conf.d" {
			folders = append(folders, filepath.Dir(filepath.Dir(name)))
		}
	}
	return folders
}

// checkErlangFiles refuses the files that RabbitMQ would read beside the configuration, unless they set nothing that matters.
func checkErlangFiles(files []string) (err error) {
	folders := rabbitMQFolders(files)
	if image.Active() {
		folders = append(folders, image.RabbitMQConfig)
	}
	names := []string{os.Getenv("RABBITMQ_ADVANCED_CONFIG_FILE")}
	for _, folder := range slices.Compact(slices.Sorted(slices.Values(folders))) {
		names = append(names, folder+"/advanced.config", folder+"/rabbitmq.config", folder+"/rabbitmq-env.conf")
	}
	for _, name := range names {
		if isFile(name) {
			text, fault := readConfig(name)
			err = errors.Join(err, cmp.Or(fault, settings.CheckUnread(name, text)))
		}
	}
	return err
}

// globFiles returns the regular files that match a pattern. Like a shell, it matches hidden files only by a leading dot. Unlike
// filepath.Glob, it fails if it cannot read the folder.
func globFiles(pattern string) ([]string, error) {
	names, err := filepath.Glob(pattern)
	if folder := filepath.Dir(pattern); err == nil && len(names) == 0 && pattern != "" {
		if _, err := os.ReadDir(folder); os.IsPermission(err) {
			return nil, err
		}
	}
	isHidden := func(name string) bool { return strings.HasPrefix(filepath.Base(name), ".") }
	return slices.DeleteFunc(names, func(name string) bool { return !isFile(name) || isHidden(name) && !isHidden(pattern) }), err
}

var escapeGlob = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

func isFolder(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// readConfig reads just enough of a file to tell whether it is too large.
func readConfig(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, settings.MaxFile+1))
}
