import ch.qos.logback.classic.LoggerContext;
import java.util.UUID;
import java.util.concurrent.locks.LockSupport;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Logs numbered lines through Logback, from the number in its argument on, until its standard input has a byte. */
public class NumberedLog {
    private static final int LINES_PER_PAUSE = 100;
    private static final long PAUSE_NS = 10_000_000;

    public static void main(String[] args) throws Exception {
        Logger log = LoggerFactory.getLogger(NumberedLog.class);
        for (long number = Long.parseLong(args[0]); System.in.available() == 0; number++) {
            // Random text makes the compression last.
            log.info("{} {} {} {} {}", number, UUID.randomUUID(), UUID.randomUUID(), UUID.randomUUID(), UUID.randomUUID());
            if (number % LINES_PER_PAUSE == 0) LockSupport.parkNanos(PAUSE_NS);
        }
        ((LoggerContext) LoggerFactory.getILoggerFactory()).stop();
    }
}
