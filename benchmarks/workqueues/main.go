package main

import "github.com/millrace-mq/millrace/benchmarks/internal/measure"

func main() { measure.Main("-only", "cpu,memory,due,selector,transactions", "-rounds", "5") }
