// Logs three events through Logback, with the encoder that the argument names. See suites/loggers.py.

import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.ConsoleAppender;
import ch.qos.logback.core.encoder.Encoder;
import co.elastic.logging.logback.EcsEncoder;
import net.logstash.logback.encoder.LogstashEncoder;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;

void main(String[] args) {
    var context = (LoggerContext) LoggerFactory.getILoggerFactory();
    context.reset();
    Encoder<ILoggingEvent> encoder = args[0].equals("logstash") ? new LogstashEncoder() : new EcsEncoder();
    encoder.setContext(context);
    encoder.start();
    var appender = new ConsoleAppender<ILoggingEvent>();
    appender.setContext(context);
    appender.setEncoder(encoder);
    appender.start();
    var log = context.getLogger("app");
    log.addAppender(appender);

    try (var _ = MDC.putCloseable("port", "8080")) {
        log.info("started");
    }
    try (var _ = MDC.putCloseable("table", "order items")) {
        log.warn("slow query");
    }
    log.error("no route", new IllegalStateException("refused"));
}
