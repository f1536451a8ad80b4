import org.apache.kafka.connect.file.FileStreamSourceConnector;

/** A file source under a class name that tidelog's workers do not have. */
public class JavaOnlySource extends FileStreamSourceConnector {}
