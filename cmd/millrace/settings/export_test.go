package settings

import "github.com/spf13/pflag"

// FromFile returns the settings of a file for the flags that exist. The notes name the ignored lines and say why. All errors in the file
// are reported together.
func FromFile(name string, data []byte, flags *pflag.FlagSet, on Machine) (given []Setting, notes []string, err error) {
	d := loader{on: on}
	if err := d.add(name, data); err != nil {
		return nil, nil, err
	}
	return interpret(&d, flags)
}
