// Command workqueues is the command figures with only some of its parts. It keeps a released name working.
package main
