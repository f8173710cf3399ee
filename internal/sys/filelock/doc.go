// Package filelock takes advisory locks on files and directories. The kernel releases them however the process ends.
package filelock
