"""The slow tests of the schema registry: further clients, Confluent's library, Apache Kafka and logins."""
