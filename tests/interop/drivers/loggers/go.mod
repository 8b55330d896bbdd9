module klamm-interop-loggers

go 1.27

require (
	github.com/rs/zerolog v1.36.0
	github.com/sirupsen/logrus v1.10.3
	go.uber.org/zap v1.28.0
)

require (
	github.com/mattn/go-colorable v0.1.16 // indirect
	github.com/mattn/go-isatty v0.0.20 // indirect
	go.uber.org/multierr v1.10.0 // indirect
	golang.org/x/sys v0.29.0 // indirect
)
