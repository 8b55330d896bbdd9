//! A node from start to stop: it opens the log directories, runs the controller and the broker, and shuts them down in order.
