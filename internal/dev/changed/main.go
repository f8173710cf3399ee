// Command changed prints the packages that `make changed` tests: those that have changed, and those that depend on them or whose tests do.
//
//	go run ./internal/dev/changed main
//
// A file has changed if it is new, or differs from the last commit that the work tree shares with the argument.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

const module = "github.com/millrace-mq/millrace"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: changed BRANCH-OR-COMMIT")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "changed:", err)
		os.Exit(1)
	}
}

func run(base string) error {
	files, err := changedFiles(base)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("nothing differs from %s; name an earlier commit, as in 'make changed BASE=HEAD~1'", base)
	}
	packages, err := listPackages()
	if err != nil {
		return err
	}
	changed, dependants := packages.affectedBy(files)
	if len(changed)+len(dependants) == 0 {
		return errors.New("no package has changed")
	}
	_, err = fmt.Println(strings.Join(slices.Concat(slices.Sorted(maps.Keys(changed)), slices.Sorted(maps.Keys(dependants))), " "))
	return err
}

func output(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", name, args[0], err)
	}
	return string(out), nil
}

func changedFiles(base string) ([]string, error) {
	tracked, err := output("git", "diff", "-z", "--name-only", "--no-renames", "--merge-base", base)
	if err != nil {
		return nil, err
	}
	added, err := output("git", "ls-files", "-z", "--others", "--exclude-standard")
	return strings.FieldsFunc(tracked+added, func(r rune) bool { return r == 0 }), err
}

type goPackage struct {
	ImportPath                      string
	Deps, TestImports, XTestImports []string
}

// graph has the module's packages by import path.
type graph map[string]goPackage

func listPackages() (graph, error) {
	text, err := output("go", "list", "-e", "-json=ImportPath,Deps,TestImports,XTestImports", "./...")
	if err != nil {
		return nil, err
	}
	packages := graph{}
	for decoder := json.NewDecoder(strings.NewReader(text)); decoder.More(); {
		var p goPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		packages[p.ImportPath] = p
	}
	return packages, nil
}

// affectedBy returns the packages that have one of the files in or below their folder, and the others that these files are compiled into.
func (g graph) affectedBy(files []string) (changed, dependants map[string]bool) {
	changed, dependants = map[string]bool{}, map[string]bool{}
	rebuilt := map[string]bool{}
	for _, file := range files {
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			if p, ok := g[module+"/"+dir]; ok {
				changed[p.ImportPath] = true
				if !strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/testdata/") {
					rebuilt[p.ImportPath] = true
				}
				break
			}
		}
	}
	all := slices.Contains(files, "go.mod")
	isRebuilt := func(name string) bool { return rebuilt[name] }
	for name, p := range g {
		for _, used := range slices.Concat([]string{name}, p.TestImports, p.XTestImports) {
			if !changed[name] && (all || rebuilt[used] || slices.ContainsFunc(g[used].Deps, isRebuilt)) {
				dependants[name] = true
			}
		}
	}
	return changed, dependants
}
