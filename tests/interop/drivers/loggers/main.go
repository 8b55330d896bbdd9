// Logs three events with the library that the argument names. See suites/loggers.py.
package main

import (
	"errors"
	"log/slog"
	"os"

	"github.com/rs/zerolog"
	"github.com/sirupsen/logrus"
	"go.uber.org/zap"
)

func main() {
	failure := errors.New("refused")
	switch os.Args[1] {
	case "zap":
		log := zap.Must(zap.NewProduction())
		log.Info("started", zap.Int("port", 8080))
		log.Warn("slow query", zap.String("table", "order items"))
		log.Error("no route", zap.Error(failure))
	case "slog", "slog-text":
		log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
		if os.Args[1] == "slog-text" {
			log = slog.New(slog.NewTextHandler(os.Stderr, nil))
		}
		log.Info("started", "port", 8080)
		log.Warn("slow query", "table", "order items")
		log.Error("no route", "error", failure)
	case "logrus":
		logrus.SetFormatter(&logrus.JSONFormatter{})
		logrus.WithField("port", 8080).Info("started")
		logrus.WithField("table", "order items").Warn("slow query")
		logrus.WithError(failure).Error("no route")
	case "zerolog":
		log := zerolog.New(os.Stderr).With().Timestamp().Logger()
		log.Info().Int("port", 8080).Msg("started")
		log.Warn().Str("table", "order items").Msg("slow query")
		log.Error().Err(failure).Msg("no route")
	}
}
