#!/bin/sh
# Runs a command of millrace, or a program as RabbitMQ's image does. A search of the PATH could not tell them apart: both have 'top'.
case $1 in
  -*) ;;
  */* | *.sh | sh | bash | env | sleep | millrace | rabbitmq*) exec "$@" ;;
esac
exec millrace "$@"
